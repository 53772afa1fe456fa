# The scaler may change the number of pods of the Deployment `worker`.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: scaler
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: scaler
rules:
  - apiGroups: [apps]
    resources: [deployments/scale]
    resourceNames: [worker]
    verbs: [get, patch]
  # The number of pods is left alone if an autoscaler controls it.
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: scaler
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: scaler}
subjects:
  - {kind: ServiceAccount, name: scaler}
