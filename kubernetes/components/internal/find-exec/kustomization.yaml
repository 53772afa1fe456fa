# Sets the annotation `container-patterns/exec` to `present` if the first container already runs through exec, and
# otherwise to `missing`. Patches cannot compare values, but a merge joins list entries of the same name. The list
# `ephemeralContainers` serves as scratch space, because a pod template never has one.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - patch: |
      - {op: add, path: /metadata/annotations/container-patterns~1exec, value: unknown}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec=enabled
      annotationSelector: "!container-patterns/exec-skip"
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
