# The sidecar has an account of its own, whose token is mounted into its container alone. The pod keeps
# its ServiceAccount, and neither the application nor other pods with that account get new permissions.
# All applications of a namespace share these objects; the component leader-pod-token removes them.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: leader-elector
---
# Kubernetes writes the token into this Secret.
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata:
  name: leader-elector-token
  annotations: {kubernetes.io/service-account.name: leader-elector}
