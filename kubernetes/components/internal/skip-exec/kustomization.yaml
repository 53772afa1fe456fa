# Sets the annotation `container-patterns/exec-skip` on workloads that ../include-exec must leave as they are:
# `installed` if they have the init container, and `unclear` unless only their first container has a `command`.
# A missing field that is copied into an annotation reads `null`, which a selector can match.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - patch: |
      - {op: copy, from: /spec, path: /ownSpec}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec in (enabled,explicit)
  # A merge moves the container to index 0, or creates an empty one there.
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: any}
      spec: {template: {spec: {initContainers: [{name: leader-exec}]}}}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec in (enabled,explicit)
  # Empty containers pad the list, since a JSON patch has no conditions.
  - patch: |
      - {op: add, path: /spec/template/spec/containers/-, value: {}}
      - {op: add, path: /spec/template/spec/containers/-, value: {}}
      - {op: add, path: /spec/template/spec/containers/-, value: {}}
      - op: copy
        from: /spec/template/spec/containers/0/command
        path: /metadata/annotations/container-patterns~1command-0
      - op: copy
        from: /spec/template/spec/containers/1/command
        path: /metadata/annotations/container-patterns~1command-1
      - op: copy
        from: /spec/template/spec/containers/2/command
        path: /metadata/annotations/container-patterns~1command-2
      - op: copy
        from: /spec/template/spec/containers/3/command
        path: /metadata/annotations/container-patterns~1command-3
      - op: copy
        from: /spec/template/spec/initContainers/0/args
        path: /metadata/annotations/container-patterns~1install
      - {op: move, from: /ownSpec, path: /spec}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec in (enabled,explicit)
  - patch: |
      - {op: add, path: /metadata/annotations/container-patterns~1exec-skip, value: unclear}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec=enabled
  - patch: |
      - {op: remove, path: /metadata/annotations/container-patterns~1exec-skip}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec=enabled
      annotationSelector: container-patterns/command-0!=null,container-patterns/command-1=null,container-patterns/command-2=null,container-patterns/command-3=null
  - patch: |
      - {op: add, path: /metadata/annotations/container-patterns~1exec-skip, value: installed}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec in (enabled,explicit)
      annotationSelector: container-patterns/install!=null
  - patch: |
      - {op: remove, path: /metadata/annotations/container-patterns~1command-0}
      - {op: remove, path: /metadata/annotations/container-patterns~1command-1}
      - {op: remove, path: /metadata/annotations/container-patterns~1command-2}
      - {op: remove, path: /metadata/annotations/container-patterns~1command-3}
      - {op: remove, path: /metadata/annotations/container-patterns~1install}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec in (enabled,explicit)
