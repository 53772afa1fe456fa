# Gives each CronJob the shape of a ReplicaSet, so that one patch fits every kind of workload. kustomize merges lists
# by the schema of the kind, so the kind must change too. ../close-cronjobs undoes this.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - patch: |
      - {op: move, from: /spec/jobTemplate/spec/template, path: /spec/template}
      - {op: replace, path: /apiVersion, value: apps/v1}
      - {op: replace, path: /kind, value: ReplicaSet}
      - {op: add, path: /metadata/annotations/container-patterns~1cronjob, value: open}
    target: {group: batch, version: v1, kind: CronJob}
