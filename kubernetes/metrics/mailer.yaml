# The mailer, which sends its metrics as statsd packets to metrics-adapter at localhost:9125.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: mailer
  labels:
    app: mailer
    container-patterns/metrics-adapter: enabled
spec:
  replicas: 1
  selector:
    matchLabels: {app: mailer}
  template:
    metadata:
      labels: {app: mailer}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9102"
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: mailer
          image: python:3.12-slim
          command: ["python3", "/app/mailer.py"]
          ports:
            - {name: http, containerPort: 8000}
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            failureThreshold: 30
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
            - {name: mailer, mountPath: /app, readOnly: true}
      volumes:
        - name: mailer
          configMap: {name: mailer}
---
apiVersion: v1
kind: Service
metadata:
  name: mailer
  labels: {app: mailer}
spec:
  selector: {app: mailer}
  ports:
    - {name: http, port: 8000}
    - {name: metrics, port: 9102}
    - {name: probe, port: 9631}
