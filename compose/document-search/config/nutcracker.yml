# yaml-language-server: $schema=../../../schemas/ambassador-proxy.schema.json
cache:
  listen: 127.0.0.1:11211
  hash: murmur
  distribution: ketama
  timeout: 400
  auto_eject_hosts: true
  server_retry_timeout: 2000
  server_failure_limit: 2
  servers: ["cache-0:8000:1 cache-0", "cache-1:8000:1 cache-1"]
