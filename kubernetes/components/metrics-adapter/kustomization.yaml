# Adds metrics-adapter to each workload with the label `container-patterns/metrics-adapter: enabled`.
# See docs/kubernetes.md for details.
#
#   components: [patterns/kubernetes/components/metrics-adapter]
#
# The adapter receives statsd at localhost:8125 and localhost:9125, and Prometheus scrapes port 9102 of the pod.
# For other inputs, put the file metrics-adapter.yml into a ConfigMap named metrics-adapter.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../internal/open-cronjobs, ../internal/mark-jobs]
transformers: [../internal/close-cronjobs]
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/metrics-adapter in (enabled,explicit)
  # An annotation of the workload names its own ConfigMap and Secret.
  - patch: |
      - {op: test, path: /spec/template/spec/volumes/0/name, value: metrics-adapter}
      - op: copy
        from: /metadata/annotations/container-patterns~1metrics-adapter-config
        path: /spec/template/spec/volumes/0/projected/sources/1/configMap/name
      - op: copy
        from: /metadata/annotations/container-patterns~1metrics-adapter-config
        path: /spec/template/spec/volumes/0/projected/sources/2/secret/name
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/metrics-adapter in (enabled,explicit)
      annotationSelector: container-patterns/metrics-adapter-config
  - path: job.yaml
    target:
      labelSelector: container-patterns/metrics-adapter in (enabled,explicit)
      annotationSelector: container-patterns/job-grace
  # The sidecars of a Job have only its grace period to deliver what the program has left.
  - patch: |
      - {op: add, path: /spec/template/spec/terminationGracePeriodSeconds, value: 300}
    target:
      labelSelector: container-patterns/metrics-adapter in (enabled,explicit)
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
      labelSelector: container-patterns/metrics-adapter in (enabled,explicit)
  - patch: |
      - {op: copy, from: /spec/template/spec, path: /pod}
    target:
      kind: ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/metrics-adapter in (enabled,explicit)
  - patch: |
      - {op: move, from: /pod, path: &error "/metrics-adapter does not support this kind of workload; copy its container from `helm template`, see helm.md"}
      - op: test
        path: "/metrics-adapter does not support this kind of workload; copy its container from `helm template`, see helm.md/initContainers/0/restartPolicy"
        value: Always
      - {op: remove, path: *error}
    target:
      kind: Pod|ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/metrics-adapter in (enabled,explicit)
