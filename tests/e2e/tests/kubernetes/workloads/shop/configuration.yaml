# The configuration of all sidecars. shop.rs fills in the words that begin with a dollar sign.
# A test replaces edition 1 by edition 2, and each sidecar then behaves differently.
apiVersion: v1
kind: ConfigMap
metadata: {name: ambassador-proxy}
data:
  nutcracker.yml: |
    orders:
      listen: 127.0.0.1:6379
      redis: true
      redis_db: $EDITION
      timeout: 30000
      servers: ["database:6379:1 first"]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: container-init}
data:
  container-init.yml: |
    ready: tcp://127.0.0.1:8000
    metrics-from: http://127.0.0.1:8000/cgi-bin/metrics?$EDITION
---
apiVersion: v1
kind: ConfigMap
metadata: {name: leader-elector}
data:
  leader-elector.yml: |
    mode: auto
    app-port: 8000
    http-token-file: /etc/leader-elector/token
    $MEMBERS
---
apiVersion: v1
kind: Secret
metadata: {name: leader-elector}
stringData:
  token: token-of-the-shop-$EDITION
  peer-secret: secret-of-the-members-in-a-test
---
apiVersion: v1
kind: ConfigMap
metadata: {name: log-sidecar}
data:
  log-sidecar.yml: |
    logs: [{stream: shop, path: "/var/log/shop/[1-$EDITION].log"}]
    store: {url: "file:///archive/{pod}"}
    compression: gzip
    cut: {age: 1s}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: metrics-adapter}
data:
  metrics-adapter.yml: |
    inputs: [{type: statsd, udp: ":8125", mapping: mapping.yml}]
---
apiVersion: v1
kind: Secret
metadata: {name: metrics-adapter}
stringData:
  mapping.yml: |
    mappings:
      - {match: shop.orders, name: shop_orders_total, labels: {edition: "$EDITION"}}
