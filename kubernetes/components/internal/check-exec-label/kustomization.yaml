# Fails the build if the label of leader-exec would have no effect, because the program would then run in every pod.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - patch: |
      - {op: remove, path: "/the label leader-exec must be enabled, explicit or disabled"}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec,container-patterns/leader-exec notin (enabled,explicit,disabled,false)
  - patch: |
      - {op: remove, path: "/leader-exec does not support this kind of workload; copy its container from `helm template`, see helm.md"}
    target:
      kind: Pod|ReplicationController|Rollout|DeploymentConfig
      labelSelector: container-patterns/leader-exec=enabled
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
        path: &error /the label leader-exec belongs on the workload, not on its pod template
      - {op: test, path: *error, value: null}
      - {op: remove, path: *error}
      - {op: move, from: /ownSpec, path: /spec}
    target:
      group: apps|batch
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: "!container-patterns/leader-exec"
