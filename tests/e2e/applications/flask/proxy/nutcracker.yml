# yaml-language-server: $schema=../../../../../schemas/ambassador-proxy.schema.json
db:
  listen: 127.0.0.1:6379
  redis: true
  timeout: 10000
  servers:
    - redis:6379:1 first
