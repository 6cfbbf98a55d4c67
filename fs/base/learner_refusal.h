/*
 * Learners are not fully trusted, so even root gets EPERM for some operations there (rule C24). The
 * daemon and the tool both explain that with this text.
 */
#ifndef FS_BASE_LEARNER_REFUSAL_H
#define FS_BASE_LEARNER_REFUSAL_H

#define LEARNER_REFUSAL                                                                            \
    "a learner may not change other nodes' locks, claims or waits, the settings of the cluster, "  \
    "or anything outside its --only path; use a voter"

#endif
