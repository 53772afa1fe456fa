# Fails the build if the label of leader-exec would have no effect, because the program would then run in every pod.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configurations: [errors.yaml]
patches:
  # The user may have corrected the workload since an earlier component recorded an error.
  - patch: |
      - {op: add, path: /leaderExecError, value: {}}
      - {op: remove, path: /leaderExecError}
    target:
      group: apps|batch
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
  - patch: |
      - op: add
        path: /leaderExecError
        value: {"the label leader-exec must be enabled, explicit or disabled": {}}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec,container-patterns/leader-exec notin (enabled,explicit,disabled)
  # A JSON patch can look for a label only in a pod template that has labels, so each template gets one meanwhile.
  - patch: |
      - {op: copy, from: /spec, path: /ownSpec}
    target:
      group: apps|batch
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: "!container-patterns/leader-exec"
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: any}
      spec: {template: {metadata: {labels: {any: any}}}}
    target:
      group: apps|batch
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: "!container-patterns/leader-exec"
  - patch: |
      - op: copy
        from: /spec/template/metadata/labels/container-patterns~1leader-exec
        path: /metadata/annotations/container-patterns~1pod-label
      - {op: move, from: /ownSpec, path: /spec}
    target:
      group: apps|batch
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: "!container-patterns/leader-exec"
  - patch: |
      - op: add
        path: /leaderExecError
        value: {"the label leader-exec belongs on the workload, not on its pod template": {}}
    target:
      annotationSelector: container-patterns/pod-label,container-patterns/pod-label notin (null,disabled)
  - patch: |
      - {op: remove, path: /metadata/annotations/container-patterns~1pod-label}
    target:
      annotationSelector: container-patterns/pod-label
  # The patches do not fit these kinds, so the user must have wrapped the command.
  - patch: |
      - {op: copy, from: /spec, path: /pod}
    target:
      kind: Pod
      labelSelector: container-patterns/leader-exec=enabled
  - patch: |
      - {op: copy, from: /spec/template/spec, path: /pod}
    target:
      kind: ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/leader-exec=enabled
  - patch: |
      - {op: move, from: /pod, path: &error "/leader-exec does not support this kind of workload; copy its container from `helm template`, see helm.md"}
      - op: test
        path: "/leader-exec does not support this kind of workload; copy its container from `helm template`, see helm.md/containers/0/command/1"
        value: exec
      - {op: remove, path: *error}
    target:
      kind: Pod|ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/leader-exec=enabled
