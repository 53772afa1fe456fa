# Adds log-sidecar to each workload with the label `container-patterns/log-sidecar: enabled`.
# See docs/kubernetes.md for details.
#
#   components: [patterns/kubernetes/components/log-sidecar]
#   configMapGenerator:
#     - {name: log-sidecar, files: [log-sidecar.yml]}
#
# The logs must be on a volume of the first container. With the label value `explicit`, you declare the
# sidecar's mount and user instead. The keys of a Secret named log-sidecar become
# variables, such as AWS_ACCESS_KEY_ID.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../internal/open-cronjobs, ../internal/mark-jobs]
transformers: [../internal/close-cronjobs]
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/log-sidecar in (enabled,explicit)
  # With `enabled`, the sidecar gets the user and the volumes of the first container, so it reads the same files
  # under the same paths.
  - patch: |
      - {op: test, path: /spec/template/spec/initContainers/0/name, value: log-sidecar}
      - op: copy
        from: /spec/template/spec/containers/0/securityContext
        path: /spec/template/spec/initContainers/0/securityContext
      - op: copy
        from: /spec/template/spec/containers/0/volumeMounts
        path: /spec/template/spec/initContainers/0/volumeMounts
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/log-sidecar=enabled
  # The copies have replaced the sidecar's own settings, which this patch adds again.
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/log-sidecar in (enabled,explicit)
  # With `explicit`, the build fails unless the workload has added a mount to the two of sidecar.yaml.
  - patch: |
      - op: copy
        from: /spec/template/spec/initContainers/0/volumeMounts/2
        path: /mount
      - {op: remove, path: /mount}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/log-sidecar=explicit
  # An annotation of the workload names its own ConfigMap and Secret.
  - patch: |
      - {op: test, path: /spec/template/spec/volumes/0/name, value: log-sidecar}
      - op: copy
        from: /metadata/annotations/container-patterns~1log-sidecar-config
        path: /spec/template/spec/volumes/0/projected/sources/0/configMap/name
      - op: copy
        from: /metadata/annotations/container-patterns~1log-sidecar-config
        path: /spec/template/spec/volumes/0/projected/sources/1/secret/name
      - op: copy
        from: /metadata/annotations/container-patterns~1log-sidecar-config
        path: /spec/template/spec/initContainers/0/envFrom/0/secretRef/name
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/log-sidecar in (enabled,explicit)
      annotationSelector: container-patterns/log-sidecar-config
  # The sidecars of a Job have only its grace period to deliver what the program has left.
  - patch: |
      - {op: add, path: /spec/template/spec/terminationGracePeriodSeconds, value: 300}
    target:
      labelSelector: container-patterns/log-sidecar in (enabled,explicit)
      annotationSelector: container-patterns/job-grace=null
  - patch: |
      - {op: remove, path: /metadata/annotations/container-patterns~1job-grace}
    target:
      annotationSelector: container-patterns/job-grace
  # The patches do not fit these kinds, so the build fails unless the user has written a sidecar into the pod.
  - patch: |
      - {op: copy, from: /spec, path: /pod}
    target:
      kind: Pod
      labelSelector: container-patterns/log-sidecar in (enabled,explicit)
  - patch: |
      - {op: copy, from: /spec/template/spec, path: /pod}
    target:
      kind: ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/log-sidecar in (enabled,explicit)
  - patch: |
      - {op: move, from: /pod, path: &error "/log-sidecar does not support this kind of workload; copy its container from `helm template`, see helm.md"}
      - op: test
        path: "/log-sidecar does not support this kind of workload; copy its container from `helm template`, see helm.md/initContainers/0/restartPolicy"
        value: Always
      - {op: remove, path: *error}
    target:
      kind: Pod|ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/log-sidecar in (enabled,explicit)
