# The store to which the leader writes. Its data is only in memory, so there must be only one pod.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: store
  labels: {app: store}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: store}
  template:
    metadata:
      labels: {app: store}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: store
          image: python:3.12-slim
          command: ["python3", "/app/store.py"]
          ports:
            - {name: http, containerPort: 8000}
          readinessProbe:
            httpGet: {path: /healthz, port: http}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 96Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: store, mountPath: /app, readOnly: true}
      volumes:
        - name: store
          configMap: {name: store}
---
apiVersion: v1
kind: Service
metadata:
  name: store
  labels: {app: store}
spec:
  selector: {app: store}
  ports:
    - {name: http, port: 8000}
