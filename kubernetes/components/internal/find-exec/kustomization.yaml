# Sets the annotation `container-patterns/exec` to `present` if the only container already runs through exec, and
# otherwise to `missing`. Patches cannot compare values, but a merge joins list entries of the same name. The list
# `ephemeralContainers` serves as scratch space, because a pod template never has one.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  # A missing field that is copied into an annotation reads `null`. An empty container pads the list meanwhile.
  - patch: |
      - {op: add, path: /metadata/annotations/container-patterns~1exec, value: unclear}
      - {op: add, path: /spec/template/spec/containers/-, value: {}}
      - op: copy
        from: /spec/template/spec/containers/0/command
        path: /metadata/annotations/container-patterns~1command
      - op: copy
        from: /spec/template/spec/containers/1/name
        path: /metadata/annotations/container-patterns~1second
      - {op: remove, path: /spec/template/spec/containers/-1}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec=enabled
  - patch: |
      - {op: add, path: /metadata/annotations/container-patterns~1exec, value: unknown}
    target:
      annotationSelector: container-patterns/exec,container-patterns/command!=null,container-patterns/second=null
  - patch: |
      - {op: remove, path: /metadata/annotations/container-patterns~1command}
      - {op: remove, path: /metadata/annotations/container-patterns~1second}
    target:
      annotationSelector: container-patterns/exec
  # ../check-exec-label/errors.yaml reports this error, unless the user corrects the workload and lists leader-exec again.
  - patch: |
      - op: add
        path: /leaderExecError
        value: {"leader-exec needs a pod with only one container, which has a command; use the label value explicit": {}}
      - {op: remove, path: /metadata/annotations/container-patterns~1exec}
    target:
      annotationSelector: container-patterns/exec=unclear
  - patch: |
      - {op: add, path: /spec/template/spec/ephemeralContainers, value: [{exec: missing}]}
      - op: copy
        from: /spec/template/spec/containers/0/command/0
        path: /spec/template/spec/ephemeralContainers/0/name
    target:
      annotationSelector: container-patterns/exec
  # This entry joins the one above, or else pushes it to index 1.
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: any}
      spec:
        template:
          spec:
            ephemeralContainers: [{name: /leader-exec/leader-elector}]
    target:
      annotationSelector: container-patterns/exec
  - patch: |
      - {op: add, path: /spec/template/spec/ephemeralContainers/-, value: {exec: present}}
      - op: copy
        from: /spec/template/spec/ephemeralContainers/1/exec
        path: /metadata/annotations/container-patterns~1exec
      - {op: remove, path: /spec/template/spec/ephemeralContainers}
    target:
      annotationSelector: container-patterns/exec
