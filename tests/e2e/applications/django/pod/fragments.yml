# Adds the fragments to compose.yml, when it is saved as compose.override.yml.
services:
  pod:
    extends: {file: patterns/compose/sidecars/pod.yml, service: pod}
  proxy:
    extends: {file: patterns/compose/sidecars/ambassador-proxy.yml, service: ambassador-proxy}
  metrics:
    extends: {file: patterns/compose/sidecars/metrics-adapter.yml, service: metrics-adapter}
  logs:
    extends: {file: patterns/compose/sidecars/log-sidecar.yml, service: log-sidecar}
  elector:
    extends: {file: patterns/compose/sidecars/leader-elector.yml, service: leader-elector}
