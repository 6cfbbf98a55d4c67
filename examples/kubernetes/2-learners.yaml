# An ephemeral learner on each node, which mounts the locks on /run/lockfs/locks of that node.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: learner, namespace: lockfs}
spec:
  selector:
    matchLabels: {app: lockfs-learner}
  template:
    metadata:
      labels: {app: lockfs-learner}
    spec:
      # The daemon must see the processes that hold locks, to pause or kill them when a lock is in doubt.
      hostPID: true
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      tolerations:
        - operator: Exists
      # The daemon waits 30 seconds for the locks of its node, and then leaves the cluster.
      terminationGracePeriodSeconds: 60
      containers:
        - name: lockfsd
          image: localhost/lockfs
          # Options of lockfsd. It refuses the volume itself as its data directory, since all may write there.
          args:
            - --data=/var/lib/lockfs/data
            - --name=$(NODE)
            - --join-file=/run/secrets/lockfs/join-token
            - --metrics-listen=[::]:7102
          env:
            - name: NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          securityContext: {privileged: true}
          readinessProbe:
            httpGet: {path: /healthz, port: 7102}
            periodSeconds: 2
          resources:
            requests: {cpu: 20m, memory: 128Mi}
          volumeMounts:
            - {name: lockfs, mountPath: /run/lockfs, mountPropagation: Bidirectional}
            - {name: data, mountPath: /var/lib/lockfs}
            - {name: join-token, mountPath: /run/secrets/lockfs, readOnly: true}
      volumes:
        - name: lockfs
          hostPath: {path: /run/lockfs, type: DirectoryOrCreate}
        - name: data
          emptyDir: {}
        # The voters make and renew this Secret. Until it is there, the daemon refuses every lock.
        - name: join-token
          secret: {secretName: learner-join-token, optional: true, defaultMode: 0400}
