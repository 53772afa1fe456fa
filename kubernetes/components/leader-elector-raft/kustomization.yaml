# Adds leader-elector with the Raft backend, in place of the component leader-elector and with the same label.
# See docs/leader-elector/backends.md for details.
#
#   components: [patterns/kubernetes/components/leader-elector-raft]
#
# Supply a ConfigMap leader-elector whose file leader-elector.yml names the members, and a Secret
# leader-elector with the key peer-secret. kubernetes/leader-election/ is a complete example.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../leader-elector, ../internal/open-cronjobs]
transformers: [../internal/close-cronjobs]
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-elector in (enabled,explicit)
  # An annotation names a group that several workloads with different elections share.
  - patch: |
      - {op: test, path: /spec/template/spec/initContainers/0/env/2/name, value: LEADER_ELECTOR_GROUP}
      - op: copy
        from: /metadata/annotations/container-patterns~1group
        path: /spec/template/spec/initContainers/0/env/2/value
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-elector in (enabled,explicit)
      annotationSelector: container-patterns/group
