# Adds log-sidecar to each workload with the label `container-patterns/log-sidecar: enabled`.
# docs/kubernetes.md says more.
#
#   components: [patterns/kubernetes/components/log-sidecar]
#   configMapGenerator:
#     - {name: log-sidecar, files: [log-sidecar.yml], options: {disableNameSuffixHash: true}}
#
# The logs must be on a volume of the first container. The keys of a Secret named log-sidecar become
# variables, such as AWS_ACCESS_KEY_ID.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job
      labelSelector: container-patterns/log-sidecar=enabled
  # The sidecar gets the user and the volumes of the first container, so it reads the same files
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
      kind: Deployment|StatefulSet|DaemonSet|Job
      labelSelector: container-patterns/log-sidecar=enabled
  # The copies have replaced the sidecar's own settings, which this patch adds again.
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job
      labelSelector: container-patterns/log-sidecar=enabled
