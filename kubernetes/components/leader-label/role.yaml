# A Role cannot be limited to labels, or to the pods of one workload. So the sidecar may change all
# pods of its namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: leader-label
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: leader-label
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: leader-label}
subjects:
  - {kind: ServiceAccount, name: leader-elector}
