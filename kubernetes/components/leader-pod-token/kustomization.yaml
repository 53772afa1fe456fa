# Gives leader-elector a short-lived token of the pod's own ServiceAccount, and removes the account, the Secret and the
# Roles that all applications of a namespace would share. List this component last. docs/kubernetes.md has the Role.
#
#   components:
#     - patterns/kubernetes/components/leader-elector
#     - patterns/kubernetes/components/leader-pod-token
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../internal/open-cronjobs]
transformers: [../internal/close-cronjobs]
patches:
  - path: token.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-elector in (enabled,explicit)
  # The build fails here if this component is listed before leader-elector.
  - patch: |
      $patch: delete
      apiVersion: v1
      kind: Secret
      metadata: {name: leader-elector-token}
  - patch: |
      $patch: delete
      apiVersion: v1
      kind: ServiceAccount
      metadata: {name: any}
    target:
      kind: ServiceAccount|Role|RoleBinding
      name: leader-elector|leader-label
