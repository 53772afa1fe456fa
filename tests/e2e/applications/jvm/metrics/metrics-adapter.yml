# yaml-language-server: $schema=../../../../../schemas/metrics-adapter.schema.json
inputs:
  - {type: statsd, tcp: ":8125"}
  - {type: jmx, name: reports, target: "127.0.0.1:9010"}
