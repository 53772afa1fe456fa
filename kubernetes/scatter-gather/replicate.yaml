# The permissions that `--replicate` needs in any image: it changes the number of pods of one Deployment.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: scatter-gather
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: scatter-gather
rules:
  - apiGroups: [apps]
    resources: [deployments/scale]
    resourceNames: [scatter-gather]
    verbs: [get, patch]
  # The number of pods is left alone if an autoscaler controls it.
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: scatter-gather
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: scatter-gather}
subjects:
  - {kind: ServiceAccount, name: scatter-gather}
