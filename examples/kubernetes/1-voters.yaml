# Three voters, which keep the locks. They form their cluster by themselves: see kubernetes-voter.
apiVersion: v1
kind: Namespace
metadata:
  name: lockfs
  labels:
    # A mount needs privileges.
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: voter, namespace: lockfs}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: voter, namespace: lockfs}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [voter-join-token, learner-join-token]
    verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: voter, namespace: lockfs}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: voter}
subjects:
  - {kind: ServiceAccount, name: voter, namespace: lockfs}
---
# Gives each voter a name that stays when its address changes.
apiVersion: v1
kind: Service
metadata: {name: voters, namespace: lockfs}
spec:
  clusterIP: None
  # A voter is not ready before it has found the others.
  publishNotReadyAddresses: true
  selector: {app: lockfs-voter}
  ports:
    - {name: peers, port: 7101}
    - {name: metrics, port: 7102}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: voters, namespace: lockfs}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: lockfs-voter}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: voter, namespace: lockfs}
spec:
  replicas: 3
  serviceName: voters
  # In order, the first voter would wait for a quorum, and the second for the first.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: lockfs-voter}
  template:
    metadata:
      labels: {app: lockfs-voter}
    spec:
      serviceAccountName: voter
      priorityClassName: system-cluster-critical
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: lockfs-voter}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app: lockfs-voter}
      containers:
        - name: lockfsd
          image: localhost/lockfs
          command: [kubernetes-voter]
          # Options of lockfsd.
          args:
            - --address=$(POD).voters.lockfs.svc:7101
            - --listen=[::]:7101
            - --metrics-listen=[::]:7102
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          # Only this container sees its mount, through which `lockfs member` works.
          securityContext: {privileged: true}
          readinessProbe:
            httpGet: {path: /healthz, port: 7102}
            periodSeconds: 2
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          volumeMounts:
            - {name: data, mountPath: /var/lib/lockfs}
            - {name: join-token, mountPath: /run/secrets/lockfs, readOnly: true}
      volumes:
        - name: join-token
          secret: {secretName: voter-join-token, optional: true, defaultMode: 0400}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 2Gi}
