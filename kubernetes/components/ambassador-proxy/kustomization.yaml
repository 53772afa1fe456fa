# Adds ambassador-proxy to each workload with the label `container-patterns/ambassador-proxy: enabled`.
# See docs/kubernetes.md for details.
#
#   components: [patterns/kubernetes/components/ambassador-proxy]
#   configMapGenerator:
#     - {name: ambassador-proxy, files: [nutcracker.yml]}
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../internal/open-cronjobs]
transformers: [../internal/close-cronjobs]
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/ambassador-proxy in (enabled,explicit)
  # An annotation of the workload names its own ConfigMap and Secret.
  - patch: |
      - {op: test, path: /spec/template/spec/volumes/0/name, value: ambassador-proxy}
      - op: copy
        from: /metadata/annotations/container-patterns~1ambassador-proxy-config
        path: /spec/template/spec/volumes/0/projected/sources/0/configMap/name
      - op: copy
        from: /metadata/annotations/container-patterns~1ambassador-proxy-config
        path: /spec/template/spec/volumes/0/projected/sources/1/secret/name
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/ambassador-proxy in (enabled,explicit)
      annotationSelector: container-patterns/ambassador-proxy-config
  # The patches do not fit these kinds, so the build fails unless the user has written a sidecar into the pod.
  - patch: |
      - {op: copy, from: /spec, path: /pod}
    target:
      kind: Pod
      labelSelector: container-patterns/ambassador-proxy in (enabled,explicit)
  - patch: |
      - {op: copy, from: /spec/template/spec, path: /pod}
    target:
      kind: ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/ambassador-proxy in (enabled,explicit)
  - patch: |
      - {op: move, from: /pod, path: &error "/ambassador-proxy does not support this kind of workload; copy its container from `helm template`, see helm.md"}
      - op: test
        path: "/ambassador-proxy does not support this kind of workload; copy its container from `helm template`, see helm.md/initContainers/0/restartPolicy"
        value: Always
      - {op: remove, path: *error}
    target:
      kind: Pod|ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/ambassador-proxy in (enabled,explicit)
