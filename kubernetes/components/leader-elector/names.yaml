# These annotations hold the names of objects, so `namePrefix` and `nameSuffix` must change them too.
nameReference:
  - kind: ServiceAccount
    fieldSpecs:
      - {kind: Secret, path: metadata/annotations/kubernetes.io\/service-account.name}
  - kind: Deployment
    fieldSpecs:
      - {kind: Deployment, path: spec/template/metadata/annotations/container-patterns\/election}
  - kind: StatefulSet
    fieldSpecs:
      - {kind: StatefulSet, path: spec/template/metadata/annotations/container-patterns\/election}
  - kind: DaemonSet
    fieldSpecs:
      - {kind: DaemonSet, path: spec/template/metadata/annotations/container-patterns\/election}
  - kind: Job
    fieldSpecs:
      - {kind: Job, path: spec/template/metadata/annotations/container-patterns\/election}
  - kind: ReplicaSet
    fieldSpecs:
      - {kind: ReplicaSet, path: spec/template/metadata/annotations/container-patterns\/election}
  - kind: CronJob
    fieldSpecs:
      - {kind: CronJob, path: spec/jobTemplate/spec/template/metadata/annotations/container-patterns\/election}
