# Copies leader-elector into the volume `leader-exec`, so that a container can run its program only while it leads.
# See docs/leader-elector/exec.md for an example.
#
# The components leader-elector and leader-elector-raft include this one. List it again after a patch that sets `command`.
#
# With the label `container-patterns/leader-exec: explicit`, you write the mount and the command.
# With `enabled`, the component adds both to the pod's only container.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../internal/open-cronjobs, ../internal/check-exec-label, ../internal/find-exec]
transformers: [../internal/close-cronjobs]
patches:
  - path: install.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec in (enabled,explicit)
  # A mount can be merged only into a container whose name is known, so the container is renamed meanwhile.
  - patch: |
      - {op: move, from: /spec/template/spec/containers/0/name, path: /spec/template/spec/containers/0/ownName}
      - {op: add, path: /spec/template/spec/containers/0/name, value: leader-exec-application}
    target:
      annotationSelector: container-patterns/exec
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
      annotationSelector: container-patterns/exec
  - patch: |
      - {op: add, path: /spec/template/spec/containers/0/command/0, value: "--"}
      - {op: add, path: /spec/template/spec/containers/0/command/0, value: exec}
      - {op: add, path: /spec/template/spec/containers/0/command/0, value: /leader-exec/leader-elector}
    target:
      annotationSelector: container-patterns/exec=missing
  - patch: |
      - {op: move, from: /spec/template/spec/containers/0/ownName, path: /spec/template/spec/containers/0/name}
      - {op: remove, path: /metadata/annotations/container-patterns~1exec}
    target:
      annotationSelector: container-patterns/exec
