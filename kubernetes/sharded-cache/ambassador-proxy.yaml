# The configuration of ambassador-proxy. It is the same as compose/sharded-cache/nutcracker.yml,
# with the names of the pods as servers.
# The name is fixed, so the proxy reloads changes. No rollout tests them, and a typo keeps new pods from starting.
apiVersion: v1
kind: ConfigMap
metadata:
  name: ambassador-proxy
  labels: {app: app}
data:
  nutcracker.yml: |
    cache:
      listen: 127.0.0.1:11211
      hash: murmur
      distribution: ketama
      timeout: 400
      auto_eject_hosts: true
      server_retry_timeout: 2000
      server_failure_limit: 2
      servers:
        - memcached-0.memcached:11211:1 memcached-0
        - memcached-1.memcached:11211:1 memcached-1
        - memcached-2.memcached:11211:1 memcached-2
    db:
      listen: 127.0.0.1:6379
      redis: true
      hash: murmur
      distribution: ketama
      timeout: 2s
      auto_eject_hosts: false
      servers:
        - redis-0.redis:6379:1 redis-0
        - redis-1.redis:6379:1 redis-1
        - redis-2.redis:6379:1 redis-2
