# Adds leader-elector to each workload with the label `container-patterns/leader-elector: enabled`.
# See docs/leader-elector/backends.md for details.
#
#   components: [patterns/kubernetes/components/leader-elector]
#
# The application sends its requests to localhost:4040. Leases are stored as Kubernetes Lease objects,
# so the pod needs its own ServiceAccount, with the Role of docs/leader-elector/backends.md.
# For further settings, put the file leader-elector.yml into a ConfigMap named leader-elector.
# The included component leader-exec runs a program such as cron only in the pod that leads.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../leader-exec, ../internal/open-cronjobs]
transformers: [../internal/close-cronjobs]
configurations: [names.yaml]
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-elector in (enabled,explicit)
  # The election is named after the workload, so that two workloads do not compete for one lease.
  - patch: |
      - op: copy
        from: /metadata/name
        path: /spec/template/metadata/annotations/container-patterns~1election
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-elector in (enabled,explicit)
  # An annotation of the workload chooses another name.
  - patch: |
      - op: copy
        from: /metadata/annotations/container-patterns~1election
        path: /spec/template/metadata/annotations/container-patterns~1election
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-elector in (enabled,explicit)
      annotationSelector: container-patterns/election
  # An annotation of the workload names its own ConfigMap and Secret.
  - patch: |
      - {op: test, path: /spec/template/spec/volumes/0/name, value: leader-elector}
      - op: copy
        from: /metadata/annotations/container-patterns~1leader-elector-config
        path: /spec/template/spec/volumes/0/projected/sources/1/configMap/name
      - op: copy
        from: /metadata/annotations/container-patterns~1leader-elector-config
        path: /spec/template/spec/volumes/0/projected/sources/2/secret/name
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-elector in (enabled,explicit)
      annotationSelector: container-patterns/leader-elector-config
  # The patches do not fit these kinds, so the build fails unless the user has written a sidecar into the pod.
  - patch: |
      - {op: copy, from: /spec, path: /pod}
    target:
      kind: Pod
      labelSelector: container-patterns/leader-elector in (enabled,explicit)
  - patch: |
      - {op: copy, from: /spec/template/spec, path: /pod}
    target:
      kind: ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/leader-elector in (enabled,explicit)
  - patch: |
      - {op: move, from: /pod, path: &error "/leader-elector does not support this kind of workload; copy its container from `helm template`, see helm.md"}
      - op: test
        path: "/leader-elector does not support this kind of workload; copy its container from `helm template`, see helm.md/initContainers/0/restartPolicy"
        value: Always
      - {op: remove, path: *error}
    target:
      kind: Pod|ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/leader-elector in (enabled,explicit)
