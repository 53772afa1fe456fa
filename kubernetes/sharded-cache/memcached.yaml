# Three memcached servers. Their names stay the same: memcached-0.memcached to
# memcached-2.memcached.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: memcached
  labels: {app: memcached}
spec:
  serviceName: memcached
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: memcached}
  template:
    metadata:
      labels: {app: memcached}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: memcached
          image: memcached:1.6
          command: ["memcached", "-m", "16", "-c", "256", "-t", "1"]
          ports:
            - {name: memcached, containerPort: 11211}
          readinessProbe:
            tcpSocket: {port: memcached}
          livenessProbe:
            tcpSocket: {port: memcached}
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
---
# This headless Service gives each pod a DNS name. It does not distribute connections.
apiVersion: v1
kind: Service
metadata:
  name: memcached
  labels: {app: memcached}
spec:
  clusterIP: None
  selector: {app: memcached}
  ports:
    - {name: memcached, port: 11211}
