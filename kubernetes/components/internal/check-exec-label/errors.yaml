# Fails the build if a workload still has the field `leaderExecError` after the last overlay. kustomize resolves name
# references only then, and reports the path of a reference that has no name.
nameReference:
  - kind: ConfigMap
    fieldSpecs:
      - path: leaderExecError/the label leader-exec must be enabled, explicit or disabled
      - path: leaderExecError/the label leader-exec belongs on the workload, not on its pod template
      - path: leaderExecError/leader-exec needs a pod with only one container, which has a command; use the label value explicit
