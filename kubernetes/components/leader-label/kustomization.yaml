# Keeps the label `container-patterns/leader: "true"` on the pod that leads, so that a Service can
# select it. Name this component after leader-elector or leader-elector-raft. The Role of the pod must allow
# `list` and `patch` on pods. See docs/leader-elector/backends.md for details.
#
#   components:
#     - patterns/kubernetes/components/leader-elector
#     - patterns/kubernetes/components/leader-label
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../internal/open-cronjobs]
transformers: [../internal/close-cronjobs]
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-elector in (enabled,explicit)
