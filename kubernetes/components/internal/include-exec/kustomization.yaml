# Applies leader-exec on behalf of leader-elector, so that a labelled program never runs unguarded.
# The user may still change the workload and then list leader-exec, so nothing here fails before the end of the build.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../open-cronjobs, ../skip-exec, ../../leader-exec, ../open-cronjobs]
transformers: [../close-cronjobs]
patches:
  - patch: |
      - {op: add, path: /metadata/annotations/container-patterns~1exec-added-by, value: leader-elector}
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet
      labelSelector: container-patterns/leader-exec=enabled
      annotationSelector: "!container-patterns/exec-skip"
  # ../check-exec-label/errors.yaml reports this error, unless a later leader-exec removes it.
  - patch: |
      - op: add
        path: /leaderExecError
        value: {"leader-exec needs a command in the first container and in no other; use the label value explicit": {}}
    target:
      annotationSelector: container-patterns/exec-skip=unclear
  - patch: |
      - {op: remove, path: /metadata/annotations/container-patterns~1exec-skip}
    target:
      annotationSelector: container-patterns/exec-skip
