# The bank, which runs in a JVM.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: bank
  labels: {app: bank}
spec:
  replicas: 1
  selector:
    matchLabels: {app: bank}
  template:
    metadata:
      labels: {app: bank}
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
        - name: bank
          image: eclipse-temurin:17-jdk
          command:
            - /init/container-init
            - --startup=tcp://127.0.0.1:8000
            - --live=http://127.0.0.1:8000/health
            - --dump-signal=QUIT
            - --exit-map=143=0
            - --
          args: ["java", "-Xmx64m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "/app/Bank.java"]
          ports:
            - {name: http, containerPort: 8000}
            - {name: init-probe, containerPort: 9671}
          startupProbe:
            httpGet: {path: /startupz, port: init-probe}
            periodSeconds: 1
            failureThreshold: 60
          readinessProbe:
            httpGet: {path: /readyz, port: init-probe}
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /livez, port: init-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 256Mi}
          securityContext: *hardened
          volumeMounts:
            - {name: init, mountPath: /init, readOnly: true}
            - {name: bank, mountPath: /app, readOnly: true}
      volumes:
        - name: init
          emptyDir: {sizeLimit: 128Mi}
        - name: bank
          configMap: {name: bank}
---
apiVersion: v1
kind: Service
metadata:
  name: bank
  labels: {app: bank}
spec:
  # A headless Service that also lists pods that are not ready, so Prometheus scrapes them during a pause.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: bank}
  ports:
    - {name: http, port: 8000}
    - {name: probe, port: 9671}
