# The shop, whose JVM metrics-adapter reads over JMX. The annotations are for a Prometheus that finds
# pods by itself. The one in prometheus.yaml uses the Services.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
  labels:
    app: shop
    container-patterns/metrics-adapter: enabled
spec:
  replicas: 1
  selector:
    matchLabels: {app: shop}
  template:
    metadata:
      labels: {app: shop}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9102"
    spec:
      # Otherwise the containers get environment variables for each Service of the namespace.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: shop
          image: eclipse-temurin:17-jdk
          # JMX listens on 127.0.0.1, where only metrics-adapter can reach it.
          command:
            - java
            - -Xmx64m
            - -XX:+UseSerialGC
            - -XX:TieredStopAtLevel=1
            - -XX:-UsePerfData
            - -Dcom.sun.management.jmxremote.host=127.0.0.1
            - -Dcom.sun.management.jmxremote.port=9010
            - -Dcom.sun.management.jmxremote.rmi.port=9010
            - -Dcom.sun.management.jmxremote.authenticate=false
            - -Dcom.sun.management.jmxremote.ssl=false
            - -Djava.rmi.server.hostname=127.0.0.1
            - /app/Shop.java
          ports:
            - {name: http, containerPort: 8000}
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            failureThreshold: 60
          readinessProbe:
            httpGet: {path: /healthz, port: http}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: shop, mountPath: /app, readOnly: true}
      volumes:
        - name: shop
          configMap: {name: shop}
---
apiVersion: v1
kind: Service
metadata:
  name: shop
  labels: {app: shop}
spec:
  selector: {app: shop}
  ports:
    - {name: http, port: 8000}
    - {name: metrics, port: 9102}
    - {name: probe, port: 9631}
