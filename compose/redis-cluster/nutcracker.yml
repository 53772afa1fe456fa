# yaml-language-server: $schema=../../schemas/ambassador-proxy.schema.json
db:
  listen: 127.0.0.1:6379
  redis: true
  timeout: 2s
  cluster: true
  # Seed nodes, from which the proxy discovers the rest of the cluster.
  servers:
    - redis-0:6379
    - redis-1:6379
    - redis-2:6379
  tls:
    ca: /etc/redis-tls/ca.crt
    cert: /etc/redis-tls/proxy.crt
    key: /etc/redis-tls/proxy.key
    # The cluster announces its nodes by IP address, so their certificate is verified against this name.
    server_name: redis
