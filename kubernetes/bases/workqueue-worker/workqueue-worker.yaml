apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: workqueue-worker
  labels: {app: workqueue-worker}
spec:
  serviceName: workqueue-worker
  replicas: 1
  selector:
    matchLabels: {app: workqueue-worker}
  template:
    metadata:
      labels: {app: workqueue-worker}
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
        - name: workqueue-worker
          image: workqueue-worker:0.1.0
          args: [serve, --config, /etc/pipeline/pipeline.yml, --listen, ":8650"]
          env:
            - {name: WORKQUEUE_WORKER_TOKEN_FILE, value: /etc/workqueue/tokens}
            - {name: WORKQUEUE_WORKER_WATCH_INTERVAL, value: 1s}
          ports:
            - {name: api, containerPort: 8650}
            - {name: queue-probe, containerPort: 9651}
          readinessProbe:
            httpGet: {path: /readyz, port: queue-probe}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: queue-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: state, mountPath: /workqueue}
            - {name: pipeline, mountPath: /etc/pipeline, readOnly: true}
            - {name: tokens, mountPath: /etc/workqueue, readOnly: true}
      volumes:
        - name: pipeline
          configMap: {name: pipeline}
        - name: tokens
          secret: {secretName: workqueue}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
---
apiVersion: v1
kind: Service
metadata:
  name: workqueue-worker
spec:
  selector: {app: workqueue-worker}
  ports:
    - {name: api, port: 8650}
