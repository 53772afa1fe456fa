apiVersion: builtin
kind: PatchTransformer
metadata: {name: close-cronjobs}
patch: |
  - {op: move, from: /spec/template, path: /spec/jobTemplate/spec/template}
  - {op: replace, path: /apiVersion, value: batch/v1}
  - {op: replace, path: /kind, value: CronJob}
  - {op: remove, path: /metadata/annotations/container-patterns~1cronjob}
target: {annotationSelector: container-patterns/cronjob=open}
