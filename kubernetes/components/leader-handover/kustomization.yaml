# For `mode: auto`: releases the lease as soon as the leader's pod is deleted, while its application
# still drains. Name this component after leader-elector or leader-elector-raft. See
# docs/leader-elector/backends.md for details.
#
#   components:
#     - patterns/kubernetes/components/leader-elector
#     - patterns/kubernetes/components/leader-handover
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../internal/open-cronjobs]
transformers: [../internal/close-cronjobs]
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      # The hook would cut the graceful shutdown of a command under `exec` short.
      labelSelector: container-patterns/leader-elector in (enabled,explicit),container-patterns/leader-exec notin (enabled,explicit)
