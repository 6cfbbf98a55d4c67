# A job that succeeds once an hour, even if Kubernetes starts it twice, or somebody does by hand.
# 3-deployment.yaml explains the volumes.
apiVersion: batch/v1
kind: CronJob
metadata: {name: report}
spec:
  schedule: "5 * * * *"
  jobTemplate:
    spec:
      backoffLimit: 1 # a second pod makes the second attempt
      template:
        spec:
          restartPolicy: Never
          securityContext: {runAsUser: 1000, runAsGroup: 1000}
          initContainers:
            - name: tool
              image: localhost/lockfs
              command: [cp, /usr/bin/lockfs, /tool/]
              volumeMounts:
                - {name: tool, mountPath: /tool}
          containers:
            - name: job
              image: docker.io/library/busybox
              # With -E 0, a job that finds the work done has succeeded. UTC needs no tzdata in the image.
              command: [/tool/lockfs, run, --once-per, hour, --time-zone, UTC, --max-time, 50m, --retry-every, 10s,
                        -E, "0", /run/lockfs/locks/report.lock, --]
              args: [sh, -c, 'echo "reports with token $LOCKFS_TOKEN"']
              volumeMounts:
                - {name: tool, mountPath: /tool}
                - {name: lockfs, mountPath: /run/lockfs, mountPropagation: HostToContainer, readOnly: true}
          volumes:
            - name: tool
              emptyDir: {}
            - name: lockfs
              hostPath: {path: /run/lockfs, type: DirectoryOrCreate}
