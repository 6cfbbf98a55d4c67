# A service of which one replica works, while the others wait for its lock. Any image will do, and
# any user: the first container copies the static `lockfs` to where the second finds it.
apiVersion: apps/v1
kind: Deployment
metadata: {name: leader}
spec:
  replicas: 3
  selector:
    matchLabels: {app: leader}
  template:
    metadata:
      labels: {app: leader}
    spec:
      securityContext: {runAsUser: 1000, runAsGroup: 1000}
      initContainers:
        - name: tool
          image: localhost/lockfs
          command: [cp, /usr/bin/lockfs, /tool/]
          volumeMounts:
            - {name: tool, mountPath: /tool}
      containers:
        - name: service
          image: docker.io/library/busybox
          # If the lock is lost, the service is ended, and Kubernetes starts the container again.
          command: [/tool/lockfs, run, --retry-every, 2s, /run/lockfs/locks/leader.lock, --]
          args: [sh, -c, 'echo "leads with token $LOCKFS_TOKEN"; exec sleep inf']
          volumeMounts:
            - {name: tool, mountPath: /tool}
            # The directory above the mount, with HostToContainer: then the container gets each new
            # mount of the daemon. readOnly concerns that directory alone. Without it, a program could
            # make `locks` there before the first daemon does, and lock on this node only.
            - {name: lockfs, mountPath: /run/lockfs, mountPropagation: HostToContainer, readOnly: true}
      volumes:
        - name: tool
          emptyDir: {}
        - name: lockfs
          hostPath: {path: /run/lockfs, type: DirectoryOrCreate}
