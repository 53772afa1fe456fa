# The configuration of ambassador-proxy. The files of the Secret `ambassador-proxy` appear in the same directory.
# The name is fixed, so the proxy reloads changes. No rollout tests them, and a typo keeps new pods from starting.
apiVersion: v1
kind: ConfigMap
metadata:
  name: ambassador-proxy
  labels: {app: app}
data:
  nutcracker.yml: |
    db:
      listen: 127.0.0.1:6379
      redis: true
      timeout: 2s
      cluster: true
      # Seed nodes, from which the proxy discovers the rest of the cluster.
      servers:
        - redis-0.redis:6379
        - redis-1.redis:6379
        - redis-2.redis:6379
      tls:
        ca: /etc/ambassador-proxy/ca.crt
        cert: /etc/ambassador-proxy/proxy.crt
        key: /etc/ambassador-proxy/proxy.key
        # The cluster announces its nodes by IP address, so their certificate is verified against this name.
        server_name: redis
