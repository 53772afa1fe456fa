# yaml-language-server: $schema=../../schemas/ambassador-proxy.schema.json
db:
  listen: 127.0.0.1:6379
  redis: true
  timeout: 2s
  cluster: true
  # The proxy asks these nodes for all others.
  servers:
    - redis-0:6379
    - redis-1:6379
    - redis-2:6379
  tls:
    ca: /etc/redis-tls/ca.crt
    cert: /etc/redis-tls/proxy.crt
    key: /etc/redis-tls/proxy.key
    # The cluster names its nodes by IP address, and their certificate has this name.
    server_name: redis
