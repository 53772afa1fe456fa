apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: leader-elector
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch, create, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: leader-elector
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: leader-elector}
subjects:
  - {kind: ServiceAccount, name: leader-elector}
