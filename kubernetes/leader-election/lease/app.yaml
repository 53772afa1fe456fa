# Two instances of the application. Their label adds leader-elector to each pod.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: app
  labels:
    app: app
    container-patterns/leader-elector: enabled
  annotations: {container-patterns/election: work}
spec:
  replicas: 2
  selector:
    matchLabels: {app: app}
  template:
    metadata:
      labels: {app: app}
    spec:
      # Otherwise the containers get environment variables for each Service of the namespace.
      enableServiceLinks: false
      serviceAccountName: app
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: app
          image: python:3.12-slim
          command: ["python3", "/app/app.py"]
          env:
            - {name: HOLD, value: renew}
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
            - {name: app, mountPath: /app, readOnly: true}
      volumes:
        - name: app
          configMap: {name: app}
---
# This Service routes only to the leader's pod, on which the sidecar sets the second label.
apiVersion: v1
kind: Service
metadata:
  name: leader
  labels: {app: app}
spec:
  selector: {app: app, container-patterns/leader: "true"}
  ports:
    - {name: http, port: 8000}
