# These fields hold the names of objects, so `namePrefix` and `nameSuffix` must change them too.
# An election is named after its workload, and so is the Lease that a Role allows.
nameReference:
  - kind: Deployment
    fieldSpecs:
      - {kind: Deployment, path: spec/template/metadata/annotations/container-patterns\/election}
      - {kind: Role, path: rules/resourceNames}
  - kind: StatefulSet
    fieldSpecs:
      - {kind: StatefulSet, path: spec/template/metadata/annotations/container-patterns\/election}
      - {kind: Role, path: rules/resourceNames}
  - kind: DaemonSet
    fieldSpecs:
      - {kind: DaemonSet, path: spec/template/metadata/annotations/container-patterns\/election}
      - {kind: Role, path: rules/resourceNames}
  - kind: Job
    fieldSpecs:
      - {kind: Job, path: spec/template/metadata/annotations/container-patterns\/election}
      - {kind: Role, path: rules/resourceNames}
  - kind: ReplicaSet
    fieldSpecs:
      - {kind: ReplicaSet, path: spec/template/metadata/annotations/container-patterns\/election}
      - {kind: Role, path: rules/resourceNames}
  - kind: CronJob
    fieldSpecs:
      - {kind: CronJob, path: spec/jobTemplate/spec/template/metadata/annotations/container-patterns\/election}
      - {kind: Role, path: rules/resourceNames}
