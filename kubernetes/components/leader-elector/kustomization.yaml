# Adds leader-elector to each workload with the label `container-patterns/leader-elector: enabled`.
# docs/kubernetes.md says more.
#
#   components: [patterns/kubernetes/components/leader-elector]
#
# The application asks localhost:4040, and the leases are Lease objects of Kubernetes.
# For further settings, put the file leader-elector.yml into a ConfigMap named leader-elector.
# The component leader-exec runs a program such as cron only in the pod that leads.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [account.yaml, role.yaml]
configurations: [names.yaml]
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job
      labelSelector: container-patterns/leader-elector=enabled
  # The election is named like the workload, so that two workloads do not compete for one lease.
  - patch: |
      - op: copy
        from: /metadata/name
        path: /spec/template/metadata/annotations/container-patterns~1election
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job
      labelSelector: container-patterns/leader-elector=enabled
  # An annotation of the workload chooses another name.
  - patch: |
      - op: copy
        from: /metadata/annotations/container-patterns~1election
        path: /spec/template/metadata/annotations/container-patterns~1election
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job
      labelSelector: container-patterns/leader-elector=enabled
      annotationSelector: container-patterns/election
