# Adds container-init to each workload with the label `container-patterns/container-init: enabled`.
# See docs/kubernetes.md for details.
#
#   components: [patterns/kubernetes/components/container-init]
#
# If the pod has several containers, name the program in an annotation of the workload, such as
# `container-patterns/process: nginx`.
# For checks and hooks, put the file container-init.yml into a ConfigMap named container-init.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../internal/open-cronjobs]
transformers: [../internal/close-cronjobs]
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/container-init in (enabled,explicit)
  # With `enabled`, the sidecar gets the user of the first container, because only that user may signal and inspect the
  # program.
  - patch: |
      - {op: test, path: /spec/template/spec/initContainers/0/name, value: container-init}
      - op: copy
        from: /spec/template/spec/containers/0/securityContext
        path: /spec/template/spec/initContainers/0/securityContext
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/container-init=enabled
  # The copy has replaced the sidecar's own settings, which this patch adds again.
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/container-init in (enabled,explicit)
  # An annotation of the workload names the program.
  - patch: |
      - {op: add, path: /spec/template/spec/initContainers/0/args/-, value: --process}
      - op: copy
        from: /metadata/annotations/container-patterns~1process
        path: /spec/template/spec/initContainers/0/args/-
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/container-init in (enabled,explicit)
      annotationSelector: container-patterns/process
  # An annotation of the workload names its own ConfigMap and Secret.
  - patch: |
      - {op: test, path: /spec/template/spec/volumes/0/name, value: container-init}
      - op: copy
        from: /metadata/annotations/container-patterns~1container-init-config
        path: /spec/template/spec/volumes/0/projected/sources/1/configMap/name
      - op: copy
        from: /metadata/annotations/container-patterns~1container-init-config
        path: /spec/template/spec/volumes/0/projected/sources/2/secret/name
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/container-init in (enabled,explicit)
      annotationSelector: container-patterns/container-init-config
  # The patches do not fit these kinds, so the build fails unless the user has written a sidecar into the pod.
  - patch: |
      - {op: copy, from: /spec, path: /pod}
    target:
      kind: Pod
      labelSelector: container-patterns/container-init in (enabled,explicit)
  - patch: |
      - {op: copy, from: /spec/template/spec, path: /pod}
    target:
      kind: ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/container-init in (enabled,explicit)
  - patch: |
      - {op: move, from: /pod, path: &error "/container-init does not support this kind of workload; copy its container from `helm template`, see helm.md"}
      - op: test
        path: "/container-init does not support this kind of workload; copy its container from `helm template`, see helm.md/initContainers/0/restartPolicy"
        value: Always
      - {op: remove, path: *error}
    target:
      kind: Pod|ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/container-init in (enabled,explicit)
