# One pod on each worker node. The leader appends its token, the time and its node to a file that all nodes share.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: writer
  labels: {container-patterns/leader-elector: enabled, container-patterns/leader-exec: explicit}
spec:
  serviceName: writer
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: writer}}
  template:
    metadata: {labels: {app: writer}}
    spec:
      serviceAccountName: writer
      nodeSelector: {role: worker}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector: {matchLabels: {app: writer}}
      containers:
        - name: writer
          image: cluster.local/tools:1
          command: [/leader-exec/leader-elector, exec, --]
          args: [bash, -c, 'while :; do echo $LEADER_TOKEN $EPOCHREALTIME $NODE >>/store/writes; sleep 0.05; done']
          env:
            - name: NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          securityContext: {runAsUser: 0}
          volumeMounts:
            - {name: leader-exec, mountPath: /leader-exec, readOnly: true}
            - {name: store, mountPath: /store}
      volumes:
        - name: store
          hostPath: {path: /var/lib/volumes}
---
apiVersion: v1
kind: Service
metadata: {name: writer}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: writer}
  ports: [{port: 4041}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: writer}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: writer}
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create, get, list, watch, update]}
  - {apiGroups: [""], resources: [pods], verbs: [list, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: writer}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: writer}
subjects: [{kind: ServiceAccount, name: writer}]
