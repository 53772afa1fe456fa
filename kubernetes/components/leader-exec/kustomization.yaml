# Copies leader-elector into the volume `leader-exec`, so that a container can run its program only while it leads.
# See docs/leader-elector/exec.md for an example.
#
# The components leader-elector and leader-elector-raft include this one. List it again after a patch that sets `command`.
#
# With the label `container-patterns/leader-exec: explicit`, you write the mount and the command.
# With `enabled`, the component adds both to the first container, which must be the only one with a `command`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../internal/open-cronjobs, ../internal/check-exec-label, ../internal/find-exec]
transformers: [../internal/close-cronjobs]
patches:
  - path: install.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec in (enabled,explicit)
      annotationSelector: "!container-patterns/exec-skip"
  - path: one-command.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec=enabled
      annotationSelector: "!container-patterns/exec-skip"
  - patch: |
      - op: copy
        from: /spec/template/spec/containers/0/command/1
        path: &error /leader-elector has put exec before this command; patch the whole command instead of an index
      - {op: test, path: *error, value: exec}
      - op: copy
        from: /spec/template/spec/containers/0/command/2
        path: *error
      - {op: test, path: *error, value: "--"}
      - {op: remove, path: *error}
    target:
      annotationSelector: container-patterns/exec-added-by,container-patterns/exec=present
  # A mount can be merged only into a container whose name is known, so the first one is renamed meanwhile.
  - patch: |
      - {op: move, from: /spec/template/spec/containers/0/name, path: /spec/template/spec/containers/0/ownName}
      - {op: add, path: /spec/template/spec/containers/0/name, value: leader-exec-application}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec=enabled
      annotationSelector: "!container-patterns/exec-skip"
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: any}
      spec:
        template:
          spec:
            containers:
              - name: leader-exec-application
                volumeMounts: [{name: leader-exec, mountPath: /leader-exec, readOnly: true}]
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec=enabled
      annotationSelector: "!container-patterns/exec-skip"
  - patch: |
      - {op: move, from: /spec/template/spec/containers/0/ownName, path: /spec/template/spec/containers/0/name}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec=enabled
      annotationSelector: "!container-patterns/exec-skip"
  - patch: |
      - {op: add, path: /spec/template/spec/containers/0/command/0, value: "--"}
      - {op: add, path: /spec/template/spec/containers/0/command/0, value: exec}
      - {op: add, path: /spec/template/spec/containers/0/command/0, value: /leader-exec/leader-elector}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec=enabled
      annotationSelector: container-patterns/exec=missing
  - patch: |
      - {op: remove, path: /metadata/annotations/container-patterns~1exec}
    target:
      annotationSelector: container-patterns/exec
  - patch: |
      - {op: remove, path: /metadata/annotations/container-patterns~1exec-added-by}
    target:
      annotationSelector: container-patterns/exec-added-by,!container-patterns/exec-skip
