# Adds leader-elector with the Raft backend, in place of the component leader-elector and with the same label.
# docs/kubernetes.md says more.
#
#   components: [patterns/kubernetes/components/leader-elector-raft]
#
# Supply a ConfigMap leader-elector whose file leader-elector.yml names the members, and a Secret
# leader-elector with the key peer-secret. kubernetes/leader-election/ is a complete example.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../leader-elector]
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job
      labelSelector: container-patterns/leader-elector=enabled
  # The group needs no Lease objects.
  - patch: |
      $patch: delete
      apiVersion: rbac.authorization.k8s.io/v1
      kind: Role
      metadata: {name: leader-elector}
  - patch: |
      $patch: delete
      apiVersion: rbac.authorization.k8s.io/v1
      kind: RoleBinding
      metadata: {name: leader-elector}
