# Alert rules for Prometheus. alerts_test.yml has an example of each alert; after a change run
#   promtool check rules alerts.yml && promtool test rules alerts_test.yml
groups:
  - name: lockfs
    rules:
      - alert: LockfsDown
        expr: up{job="lockfs"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: lockfsd on {{ $labels.instance }} does not answer
          description: Programs on this machine cannot take locks. Those that they held end after the TTL.

      - alert: LockfsNotServing
        expr: lockfs_serving == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: lockfsd on {{ $labels.instance }} cannot grant locks
          description: http://{{ $labels.instance }}/healthz says why.

      - alert: LockfsNoSpareNode
        expr: lockfs_failures_tolerated == 0 and lockfs_voters > 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: The next node that fails stops all locks
          description: >-
            {{ $labels.instance }} reaches just enough nodes for a quorum, or fewer. The file
            .lockfs/members says which nodes are down. A node whose disk is full does not count itself.

      - alert: LockfsZoneLossNotSurvived
        # Only a cluster whose machines name their zones has this metric.
        expr: max by (job) (lockfs_zone_loss_survived) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The loss of one zone would stop all locks
          description: The command "lockfs member" names the zone. Voters must be up in three zones.

      - alert: LockfsClaimsLost
        # Each node counts the losses of the whole cluster.
        expr: max by (job, cause) (increase(lockfs_losses_total{cause!="forced"}[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: Programs have lost locks that they still held (cause {{ $labels.cause }})
          description: The file .lockfs/events says which. Look for work that was done twice or only in part.

      - alert: LockfsProgramsKilled
        # Whoever breaks a lock knows that its holder ends.
        expr: max by (job, cause) (increase(lockfs_fence_kills_total{cause!="broken"}[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: lockfs has killed programs that could not keep their locks (cause {{ $labels.cause }})
          description: The command "lockfs log" and the metric lockfs_fence_kill_time_seconds name them.

      - alert: LockfsFencingLate
        expr: increase(lockfs_fence_late_total[1h]) > 0
        labels:
          severity: critical
        annotations:
          summary: Holders on {{ $labels.instance }} ran on after their lease had ended
          description: A lock may have had two holders. Look for TOO LATE in "lockfs log", and for overload or a suspension of the machine.

      - alert: LockfsLongWait
        # The metric leaves out standbys: "lockfs run" with --standby or --once-per.
        expr: max by (job) (lockfs_longest_wait_seconds) > 3600
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: A program has waited for a lock for {{ $value | humanizeDuration }}
          description: The command "lockfs ls" shows who waits, and who holds the lock.

      - alert: LockfsLockfileStays
        # A lockfile whose holder is paused expires after the TTL plus 15 seconds, which must be less than `for`.
        expr: max by (job) (lockfs_lockfiles_of_down_nodes) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Lockfiles stay although their node is down: {{ $value }}"
          description: The command "lockfs doctor" lists them. Unless their work is going on there, free them with "lockfs break PATH".

      - alert: LockfsSlowDisk
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(lockfs_log_sync_seconds_bucket[10m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The disk of lockfsd on {{ $labels.instance }} is slow
          description: >-
            One in a hundred writes of the log takes longer than {{ $value | humanizeDuration }}. Each
            lock waits for the disks of a quorum of the nodes.

      - alert: LockfsElections
        expr: max by (job) (changes(lockfs_term[15m])) > 3
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The leader changes again and again
          description: >-
            No lock is granted during an election. Look for lost packets, slow disks and overloaded
            machines, or raise --election-ms.

      - alert: LockfsNearLimit
        expr: lockfs_used{what!="members"} / lockfs_limit > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: lockfsd on {{ $labels.instance }} has used {{ $value | humanizePercentage }} of its {{ $labels.what }}
          description: Requests that need more than the limit are refused. lockfs(5) lists the limits.

      - alert: LockfsManyMembers
        # Each node counts the members of the whole cluster.
        expr: max by (job) (lockfs_used{what="members"} / lockfs_limit) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The cluster has {{ $value | humanizePercentage }} of the members that it can have
          description: >-
            "lockfs member" shows which are down, and "lockfs member remove" takes them out.
            Nodes that were added with --ephemeral leave by themselves.

      - alert: LockfsMembersFull
        expr: max by (job) (lockfs_used{what="members"} / lockfs_limit) >= 1
        labels:
          severity: critical
        annotations:
          summary: No further node can join the cluster
          description: Remove members that are gone, or shorten the setting "away".

      - alert: LockfsClock
        expr: lockfs_clocks_wrong > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The clock of a machine runs too fast or too slow
          description: >-
            The file .lockfs/members on {{ $labels.instance }} says which. If it gets worse, two
            machines may hold one lock.

      - alert: LockfsStateDiffers
        expr: increase(lockfs_state_differences_total[2h]) > 0
        labels:
          severity: critical
        annotations:
          summary: The nodes of a cluster do not have the same locks
          description: The log of lockfsd on {{ $labels.instance }} says which node is wrong.

      # The daemons tell from when on a job is overdue; a paused job has no deadline. The node that
      # knows most decides. While no node serves, the last deadline stays.
      - record: job_path:lockfs_job_deadline:seconds
        expr: |
          max by (job, path) (
            lockfs_job_deadline_time_seconds
            and on (job, instance) topk by (job) (1, lockfs_applied_index and lockfs_serving == 1)
          )
          or (job_path:lockfs_job_deadline:seconds unless on (job) lockfs_serving == 1)

      - alert: LockfsJobOverdue
        expr: time() - job_path:lockfs_job_deadline:seconds >= 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The job {{ $labels.path }} was due, and has not succeeded
          description: >-
            "lockfs jobs NAME" shows whether it failed, hangs or was not started.
            "lockfs jobs --forget NAME" is for a job that is no longer wanted.

      - alert: LockfsJobsLeftOut
        expr: max by (job) (lockfs_jobs_left_out) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: No alert watches {{ $value }} of the jobs, since they are too many for the metrics
          description: Remove the records of old jobs with "lockfs jobs --forget NAME".
