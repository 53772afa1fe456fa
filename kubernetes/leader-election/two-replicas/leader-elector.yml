# yaml-language-server: $schema=../../../schemas/leader-elector.schema.json
# A short lease, for a quick demonstration. Use 15s or more, which outlasts a stall.
ttl: 3s
# Each member is named after its pod.
peers: app-0=app-0.app:4041,app-1=app-1.app:4041,witness-0=witness-0.witness:4041
