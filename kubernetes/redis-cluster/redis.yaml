# A Redis Cluster of three primaries and three replicas, with the names redis-0.redis to redis-5.redis.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: redis
  labels: {app: redis}
spec:
  serviceName: redis
  replicas: 6
  # No node is ready before the cluster exists, so all must start together.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: redis}
  template:
    metadata:
      labels: {app: redis}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: redis
          image: redis:7.2
          command: ["sh", "/etc/redis-cluster/node.sh"]
          env:
            - {name: NODE_DOMAIN, value: .redis}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: bus, containerPort: 16379}
          readinessProbe:
            exec: {command: ["sh", "/etc/redis-cluster/ready.sh"]}
            periodSeconds: 3
            timeoutSeconds: 5
          livenessProbe:
            exec: {command: ["sh", "/etc/redis-cluster/cli.sh", "ping"]}
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/tmp}
            - {name: scripts, mountPath: /etc/redis-cluster, readOnly: true}
            - {name: certificates, mountPath: /etc/redis-tls, readOnly: true}
      volumes:
        - name: scripts
          configMap: {name: redis-cluster}
        - name: certificates
          secret: {secretName: redis-tls}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {app: redis}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 256Mi}
---
# This headless Service gives each pod a DNS name. The nodes need the names to become ready.
apiVersion: v1
kind: Service
metadata:
  name: redis
  labels: {app: redis}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: redis}
  ports:
    - {name: redis, port: 6379}
