# Adds ambassador-proxy to each workload with the label `container-patterns/ambassador-proxy: enabled`.
# docs/kubernetes.md says more.
#
#   components: [patterns/kubernetes/components/ambassador-proxy]
#   configMapGenerator:
#     - {name: ambassador-proxy, files: [nutcracker.yml], options: {disableNameSuffixHash: true}}
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job
      labelSelector: container-patterns/ambassador-proxy=enabled
