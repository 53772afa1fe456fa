# The web service, which counts its visits in Redis.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  labels: {app: web}
spec:
  replicas: 1
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9671"
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        # The group with write access to the volumes.
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: container-init
          image: container-init:0.1.0
          args: ["install", "/opt/container-init"]
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 64Mi}
          securityContext: &hardened
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: init, mountPath: /opt/container-init}
      containers:
        - name: web
          image: python:3.12-slim
          command:
            - /init/container-init
            - --wait-for=tcp://redis:6379
            - --ready=http://127.0.0.1:8000/health
            - --metrics-from=http://127.0.0.1:8000/metrics
            - --
          args: ["python3", "/app/web.py"]
          ports:
            - {name: http, containerPort: 8000}
            - {name: init-probe, containerPort: 9671}
          startupProbe:
            httpGet: {path: /startupz, port: init-probe}
            periodSeconds: 1
            # Longer than the 5 minutes that container-init waits for Redis.
            failureThreshold: 330
          readinessProbe:
            httpGet: {path: /readyz, port: init-probe}
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /livez, port: init-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 96Mi}
          securityContext: *hardened
          volumeMounts:
            - {name: init, mountPath: /init, readOnly: true}
            - {name: web, mountPath: /app, readOnly: true}
      volumes:
        - name: init
          emptyDir: {sizeLimit: 128Mi}
        - name: web
          configMap: {name: web}
---
apiVersion: v1
kind: Service
metadata:
  name: web
  labels: {app: web}
spec:
  # A headless Service that also lists pods that are not ready, so Prometheus scrapes them during a pause.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: web}
  ports:
    - {name: http, port: 8000}
    - {name: probe, port: 9671}
