# yaml-language-server: $schema=../../schemas/ambassador-proxy.schema.json
# The servers behind memcached and Redis, in the format of nutcracker (twemproxy).

# A cache may lose keys, so a dead server is ejected and the others take over its keys.
# Old and deleted values can then return; docs/ambassador-proxy/memcached.md has pools that prevent that.
cache:
  listen: 127.0.0.1:11211
  # The default, fnv1a_64, puts nearly all keys that end with consecutive numbers on one server.
  hash: murmur
  distribution: ketama
  timeout: 400
  auto_eject_hosts: true
  server_retry_timeout: 2000
  server_failure_limit: 2
  servers:
    - memcached-0:11211:1 memcached-0
    - memcached-1:11211:1 memcached-1
    - memcached-2:11211:1 memcached-2

# A database must not lose keys, so a dead server is not ejected: its keys fail until it is back.
db:
  listen: 127.0.0.1:6379
  redis: true
  hash: murmur
  distribution: ketama
  timeout: 2s
  auto_eject_hosts: false
  servers:
    - redis-0:6379:1 redis-0
    - redis-1:6379:1 redis-1
    - redis-2:6379:1 redis-2
