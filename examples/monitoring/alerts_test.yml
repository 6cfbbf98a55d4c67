# One example of each alert, and what must not raise it. See alerts.yml.
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: a daemon does not answer
    interval: 15s
    input_series:
      - series: up{job="lockfs", instance="a:7102"}
        values: 1x4 0x20
      - series: up{job="lockfs", instance="b:7102"}
        values: 1x24
    alert_rule_test:
      - {eval_time: 1m, alertname: LockfsDown, exp_alerts: []}
      - eval_time: 4m
        alertname: LockfsDown
        exp_alerts:
          - exp_labels: {job: lockfs, instance: "a:7102", severity: critical}
            exp_annotations:
              summary: lockfsd on a:7102 does not answer
              description: Programs on this machine cannot take locks. Those that they held end after the TTL.

  - name: a node cannot grant locks
    interval: 15s
    input_series:
      - series: lockfs_serving{instance="a:7102"}
        values: 1x4 0x20
    alert_rule_test:
      - {eval_time: 1m, alertname: LockfsNotServing, exp_alerts: []}
      - eval_time: 3m
        alertname: LockfsNotServing
        exp_alerts:
          - exp_labels: {instance: "a:7102", severity: critical}
            exp_annotations:
              summary: lockfsd on a:7102 cannot grant locks
              description: http://a:7102/healthz says why.

  - name: one of three nodes is down, and a node that is a cluster of its own
    interval: 15s
    input_series:
      - series: lockfs_failures_tolerated{instance="a:7102"}
        values: 1x4 0x20
      - series: lockfs_voters{instance="a:7102"}
        values: 3x24
      - series: lockfs_failures_tolerated{instance="lone:7102"}
        values: 0x24
      - series: lockfs_voters{instance="lone:7102"}
        values: 1x24
    alert_rule_test:
      - {eval_time: 1m, alertname: LockfsNoSpareNode, exp_alerts: []}
      - eval_time: 5m
        alertname: LockfsNoSpareNode
        exp_alerts:
          - exp_labels: {instance: "a:7102", severity: critical}
            exp_annotations:
              summary: The next node that fails stops all locks
              description: >-
                a:7102 reaches just enough nodes for a quorum, or fewer. The file
                .lockfs/members says which nodes are down. A node whose disk is full does not count itself.

  - name: the only machine of a zone reboots, and later is gone
    interval: 1m
    input_series:
      - series: lockfs_zone_loss_survived{job="lockfs", instance="a:7102"}
        values: 1 0x5 1x10 0x30
    alert_rule_test:
      - {eval_time: 6m, alertname: LockfsZoneLossNotSurvived, exp_alerts: []}
      - eval_time: 40m
        alertname: LockfsZoneLossNotSurvived
        exp_alerts:
          - exp_labels: {job: lockfs, severity: warning}
            exp_annotations:
              summary: The loss of one zone would stop all locks
              description: The command "lockfs member" names the zone. Voters must be up in three zones.

  - name: a lease runs out; an administrator breaks a lock
    interval: 15s
    input_series:
      - series: lockfs_losses_total{job="lockfs", instance="a:7102", cause="lease"}
        values: 0x4 1x40
      - series: lockfs_losses_total{job="lockfs", instance="b:7102", cause="lease"}
        values: 0x4 1x40
      - series: lockfs_losses_total{job="lockfs", instance="a:7102", cause="forced"}
        values: 0x4 1x40
    alert_rule_test:
      - {eval_time: 1m, alertname: LockfsClaimsLost, exp_alerts: []}
      - eval_time: 3m
        alertname: LockfsClaimsLost
        exp_alerts:
          - exp_labels: {job: lockfs, cause: lease, severity: warning}
            exp_annotations:
              summary: Programs have lost locks that they still held (cause lease)
              description: The file .lockfs/events says which. Look for work that was done twice or only in part.
      - {eval_time: 10m, alertname: LockfsClaimsLost, exp_alerts: []}

  - name: a program is killed after a cut, and another one by a break
    interval: 30s
    input_series:
      - series: lockfs_fence_kills_total{job="lockfs", instance="a:7102", cause="lost"}
        values: 0x4 1x40
      - series: lockfs_fence_kills_total{job="lockfs", instance="a:7102", cause="broken"}
        values: 0x4 1x40
    alert_rule_test:
      - {eval_time: 1m, alertname: LockfsProgramsKilled, exp_alerts: []}
      - eval_time: 3m
        alertname: LockfsProgramsKilled
        exp_alerts:
          - exp_labels: {job: lockfs, cause: lost, severity: warning}
            exp_annotations:
              summary: lockfs has killed programs that could not keep their locks (cause lost)
              description: The command "lockfs log" and the metric lockfs_fence_kill_time_seconds name them.
      - {eval_time: 10m, alertname: LockfsProgramsKilled, exp_alerts: []}

  - name: a holder is paused too late
    interval: 1m
    input_series:
      - series: lockfs_fence_late_total{job="lockfs", instance="a:7102"}
        values: 0x4 1x90
    alert_rule_test:
      - {eval_time: 3m, alertname: LockfsFencingLate, exp_alerts: []}
      - eval_time: 6m
        alertname: LockfsFencingLate
        exp_alerts:
          - exp_labels: {job: lockfs, instance: "a:7102", severity: critical}
            exp_annotations:
              summary: Holders on a:7102 ran on after their lease had ended
              description: A lock may have had two holders. Look for TOO LATE in "lockfs log", and for overload or a suspension of the machine.
      - {eval_time: 80m, alertname: LockfsFencingLate, exp_alerts: []}

  - name: a program waits for hours
    interval: 1m
    input_series:
      - series: lockfs_longest_wait_seconds{job="lockfs", instance="a:7102"}
        values: 0+60x130
    alert_rule_test:
      - {eval_time: 1h, alertname: LockfsLongWait, exp_alerts: []}
      - eval_time: 2h
        alertname: LockfsLongWait
        exp_alerts:
          - exp_labels: {job: lockfs, severity: warning}
            exp_annotations:
              summary: A program has waited for a lock for 2h 0m 0s
              description: The command "lockfs ls" shows who waits, and who holds the lock.

  - name: a lockfile of a dead node expires, and later another one stays
    interval: 1m
    input_series:
      - series: lockfs_lockfiles_of_down_nodes{job="lockfs", instance="a:7102"}
        values: 0 1 0x8 1x10
    alert_rule_test:
      - {eval_time: 7m, alertname: LockfsLockfileStays, exp_alerts: []}
      - eval_time: 18m
        alertname: LockfsLockfileStays
        exp_alerts:
          - exp_labels: {job: lockfs, severity: warning}
            exp_annotations:
              summary: "Lockfiles stay although their node is down: 1"
              description: The command "lockfs doctor" lists them. Unless their work is going on there, free them with "lockfs break PATH".

  - name: a slow disk and a quick one
    interval: 1m
    input_series:
      - series: lockfs_log_sync_seconds_bucket{instance="a:7102", le="0.1"}
        values: 0+10x40
      - series: lockfs_log_sync_seconds_bucket{instance="a:7102", le="0.2"}
        values: 0+20x40
      - series: lockfs_log_sync_seconds_bucket{instance="a:7102", le="+Inf"}
        values: 0+20x40
      - series: lockfs_log_sync_seconds_bucket{instance="b:7102", le="0.1"}
        values: 0+20x40
      - series: lockfs_log_sync_seconds_bucket{instance="b:7102", le="+Inf"}
        values: 0+20x40
    alert_rule_test:
      - {eval_time: 5m, alertname: LockfsSlowDisk, exp_alerts: []}
      - eval_time: 30m
        alertname: LockfsSlowDisk
        exp_alerts:
          - exp_labels: {instance: "a:7102", severity: warning}
            exp_annotations:
              summary: The disk of lockfsd on a:7102 is slow
              description: >-
                One in a hundred writes of the log takes longer than 198ms. Each
                lock waits for the disks of a quorum of the nodes.

  - name: one election, and many
    interval: 1m
    input_series:
      - series: lockfs_term{job="lockfs", instance="a:7102"}
        values: 1x10 2x19 3+1x20
      - series: lockfs_term{job="lockfs", instance="b:7102"}
        values: 1x10 2x19 3+1x20
    alert_rule_test:
      - {eval_time: 15m, alertname: LockfsElections, exp_alerts: []}
      - eval_time: 45m
        alertname: LockfsElections
        exp_alerts:
          - exp_labels: {job: lockfs, severity: warning}
            exp_annotations:
              summary: The leader changes again and again
              description: >-
                No lock is granted during an election. Look for lost packets, slow disks and overloaded
                machines, or raise --election-ms.

  - name: nearly all claims that there can be
    interval: 1m
    input_series:
      - series: lockfs_used{instance="a:7102", what="claims"}
        values: 0+25x40
      - series: lockfs_limit{instance="a:7102", what="claims"}
        values: 1000x40
    alert_rule_test:
      - {eval_time: 30m, alertname: LockfsNearLimit, exp_alerts: []}
      - eval_time: 38m
        alertname: LockfsNearLimit
        exp_alerts:
          - exp_labels: {instance: "a:7102", what: claims, severity: warning}
            exp_annotations:
              summary: lockfsd on a:7102 has used 95% of its claims
              description: Requests that need more than the limit are refused. lockfs(5) lists the limits.

  - name: the members reach their limit, which each node reports
    interval: 1m
    input_series:
      - series: lockfs_used{job="lockfs", instance="a:7102", what="members"}
        values: 0+25x40
      - series: lockfs_limit{job="lockfs", instance="a:7102", what="members"}
        values: 1000x40
      - series: lockfs_used{job="lockfs", instance="b:7102", what="members"}
        values: 0+25x40
      - series: lockfs_limit{job="lockfs", instance="b:7102", what="members"}
        values: 1000x40
    alert_rule_test:
      - {eval_time: 30m, alertname: LockfsManyMembers, exp_alerts: []}
      - {eval_time: 38m, alertname: LockfsNearLimit, exp_alerts: []}
      - {eval_time: 38m, alertname: LockfsMembersFull, exp_alerts: []}
      - eval_time: 38m
        alertname: LockfsManyMembers
        exp_alerts:
          - exp_labels: {job: lockfs, severity: warning}
            exp_annotations:
              summary: The cluster has 95% of the members that it can have
              description: >-
                "lockfs member" shows which are down, and "lockfs member remove" takes them out.
                Nodes that were added with --ephemeral leave by themselves.
      - eval_time: 40m
        alertname: LockfsMembersFull
        exp_alerts:
          - exp_labels: {job: lockfs, severity: critical}
            exp_annotations:
              summary: No further node can join the cluster
              description: Remove members that are gone, or shorten the setting "away".

  - name: a clock runs too fast, and one lock table is wrong
    interval: 1m
    input_series:
      - series: lockfs_clocks_wrong{instance="a:7102"}
        values: 0x10 1x20
      - series: lockfs_state_differences_total{instance="a:7102"}
        values: 0x10 1x20
    alert_rule_test:
      - {eval_time: 10m, alertname: LockfsClock, exp_alerts: []}
      - eval_time: 20m
        alertname: LockfsClock
        exp_alerts:
          - exp_labels: {instance: "a:7102", severity: warning}
            exp_annotations:
              summary: The clock of a machine runs too fast or too slow
              description: >-
                The file .lockfs/members on a:7102 says which. If it gets worse, two machines may
                hold one lock.
      - {eval_time: 10m, alertname: LockfsStateDiffers, exp_alerts: []}
      - eval_time: 20m
        alertname: LockfsStateDiffers
        exp_alerts:
          - exp_labels: {instance: "a:7102", severity: critical}
            exp_annotations:
              summary: The nodes of a cluster do not have the same locks
              description: The log of lockfsd on a:7102 says which node is wrong.

  # The clock of a test begins at 0, so earlier times are negative.
  - name: a job is overdue after its deadline, in one alert for all nodes
    interval: 1m
    input_series:
      - {series: 'lockfs_serving{instance="a"}', values: 1x40}
      - {series: 'lockfs_applied_index{instance="a"}', values: 9x40}
      - {series: 'lockfs_serving{instance="b"}', values: 1x40}
      - {series: 'lockfs_applied_index{instance="b"}', values: 9x40}
      - {series: 'lockfs_job_deadline_time_seconds{instance="a", path="/nightly.lock"}', values: 600x40}
      - {series: 'lockfs_job_deadline_time_seconds{instance="b", path="/nightly.lock"}', values: 600x40}
    alert_rule_test:
      - {eval_time: 14m, alertname: LockfsJobOverdue, exp_alerts: []}
      - eval_time: 16m
        alertname: LockfsJobOverdue
        exp_alerts:
          - exp_labels: {path: /nightly.lock, severity: warning}
            exp_annotations:
              summary: The job /nightly.lock was due, and has not succeeded
              description: >-
                "lockfs jobs NAME" shows whether it failed, hangs or was not started.
                "lockfs jobs --forget NAME" is for a job that is no longer wanted.

  - name: the alert of a job ends when it succeeds or is paused
    interval: 1m
    input_series:
      - {series: 'lockfs_serving{instance="a"}', values: 1x40}
      - {series: 'lockfs_applied_index{instance="a"}', values: 9x40}
      - {series: 'lockfs_job_deadline_time_seconds{instance="a", path="/succeeds"}', values: -60x9 86400x30}
      - {series: 'lockfs_job_deadline_time_seconds{instance="a", path="/paused"}', values: -60x9 stale}
    promql_expr_test:
      - eval_time: 9m
        expr: count(ALERTS{alertname="LockfsJobOverdue", alertstate="firing"})
        exp_samples:
          - {labels: '{}', value: 2}
      - eval_time: 11m
        expr: count(ALERTS{alertname="LockfsJobOverdue"})
        exp_samples: []

  - name: a node that lags raises no alert, and the deadline of a job passes while all nodes are down
    interval: 1m
    input_series:
      - {series: 'lockfs_serving{instance="a"}', values: 1x9 stale}
      - {series: 'lockfs_applied_index{instance="a"}', values: 9x9 stale}
      - {series: 'lockfs_serving{instance="b"}', values: 1x9 0x30}
      - {series: 'lockfs_applied_index{instance="b"}', values: 5x40}
      - {series: 'lockfs_job_deadline_time_seconds{instance="a", path="/15m"}', values: 840x9 stale}
      - {series: 'lockfs_job_deadline_time_seconds{instance="b", path="/forgotten"}', values: -777600x40}
    promql_expr_test:
      - eval_time: 18m
        expr: count by (path) (ALERTS{alertname="LockfsJobOverdue", alertstate="firing"})
        exp_samples: []
      - eval_time: 30m
        expr: count by (path) (ALERTS{alertname="LockfsJobOverdue", alertstate="firing"})
        exp_samples:
          - {labels: '{path="/15m"}', value: 1}

  - name: there are more jobs than the metrics show
    interval: 1m
    input_series:
      - {series: 'lockfs_jobs_left_out{instance="a"}', values: 0x9 3x20}
    alert_rule_test:
      - {eval_time: 9m, alertname: LockfsJobsLeftOut, exp_alerts: []}
      - eval_time: 16m
        alertname: LockfsJobsLeftOut
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: No alert watches 3 of the jobs, since they are too many for the metrics
              description: Remove the records of old jobs with "lockfs jobs --forget NAME".
