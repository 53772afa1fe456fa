apiVersion: apps/v1
kind: StatefulSet
metadata: {name: adapter}
spec:
  selector:
    matchLabels: {app: adapter}
  template:
    metadata:
      labels: {app: adapter}
    spec:
      serviceAccountName: adapter
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: adapter
          image: metrics-adapter:0.1.0
          args: ["--statsd-listen=:9125", "--replicate=kubernetes:statefulset/adapter"]
          readinessProbe:
            httpGet: {path: /readyz, port: 9631}
            periodSeconds: 1
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: adapter}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: adapter}
rules:
  - {apiGroups: [apps], resources: [statefulsets/scale], verbs: [get, patch]}
  - {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: adapter}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: adapter}
subjects: [{kind: ServiceAccount, name: adapter}]
