# Every key that a pool may have; nutcracker's own come first.
redis:
  listen: 127.0.0.1:22121
  hash: fnv1a_64
  hash_tag: "{}"
  distribution: ketama
  timeout: 400
  backlog: 1024
  client_connections: 100
  redis: true
  redis_auth: secret
  redis_db: 0
  preconnect: true
  auto_eject_hosts: true
  server_connections: 1
  server_retry_timeout: 2000
  server_failure_limit: 2
  tcpkeepalive: true
  reuseport: true
  key_bytes: unsigned
  compat: friendly
  eject_mode: fail_fast
  request_max: 1GiB
  servers: ["127.0.0.1:6379:1 a", "127.0.0.1:6380:1 b"]
memcache:
  listen: 127.0.0.1:22122
  servers: ["127.0.0.1:11211:1"]
