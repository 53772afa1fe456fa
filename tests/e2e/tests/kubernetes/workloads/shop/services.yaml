apiVersion: v1
kind: ServiceAccount
metadata: {name: shop}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: shop}
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create, get, list, watch, update]}
  - {apiGroups: [""], resources: [pods], verbs: [list, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: shop}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: shop}
subjects: [{kind: ServiceAccount, name: shop}]
---
apiVersion: v1
kind: Service
metadata: {name: shop}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: shop}
  ports: [{port: 8000}]
---
apiVersion: v1
kind: Service
metadata: {name: leader}
spec:
  selector: {app: shop, container-patterns/leader: "true"}
  ports: [{port: 8000}]
