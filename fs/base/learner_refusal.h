/* How the daemon and the tool explain an EPERM that root gets on a learner (rule C24). */
#ifndef FS_BASE_LEARNER_REFUSAL_H
#define FS_BASE_LEARNER_REFUSAL_H

#define LEARNER_REFUSAL                                                                            \
    "a learner may not change other nodes' locks, claims or waits, the settings of the cluster, "  \
    "or anything outside its --only path; use a voter"

#endif
