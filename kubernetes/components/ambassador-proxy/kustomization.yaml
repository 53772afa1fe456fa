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
  # The build fails for a labelled workload of a kind that the patches do not fit.
  - patch: |
      - {op: remove, path: "/ambassador-proxy does not support this kind of workload; copy its container from `helm template`, see helm.md"}
    target:
      kind: Pod|ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/ambassador-proxy in (enabled,explicit)
