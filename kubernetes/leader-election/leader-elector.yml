# yaml-language-server: $schema=../../schemas/leader-elector.schema.json
# A short lease, for a quick demonstration. Use 15s or more, which outlasts a stall.
ttl: 3s
# Each member is named after its pod. The group bootstraps with three members, and then follows the pods.
peers-template: app-{i}.app:4041
expect: 3
