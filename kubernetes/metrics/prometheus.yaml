# Prometheus, which scrapes the two applications. Its data is lost with its pod.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: prometheus
  labels: {app: prometheus}
spec:
  replicas: 1
  selector:
    matchLabels: {app: prometheus}
  template:
    metadata:
      labels: {app: prometheus}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        # The group with write access to the volume.
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: prometheus
          image: prom/prometheus:v3.14.0
          # Versions before 3.8 reject the setting scrape_native_histograms, and have a flag instead. For those
          # versions, the shell removes the setting from a copy of the file.
          command: ["sh", "-c"]
          args:
            - |
              set -- --storage.tsdb.path=/tmp/data --storage.tsdb.retention.time=1h
              file=/etc/prometheus/prometheus.yml
              if promtool check config $$file 2>&1 | grep -q 'scrape_native_histograms not found'; then
                grep -v scrape_native_histograms $$file > /tmp/prometheus.yml
                file=/tmp/prometheus.yml
                set -- "$$@" --enable-feature=native-histograms
              fi
              exec prometheus --config.file=$$file "$$@"
          ports:
            - {name: http, containerPort: 9090}
          readinessProbe:
            httpGet: {path: /-/ready, port: http}
          livenessProbe:
            httpGet: {path: /-/healthy, port: http}
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: prometheus, mountPath: /etc/prometheus, readOnly: true}
            - {name: tsdb, mountPath: /tmp}
      volumes:
        - name: prometheus
          configMap: {name: prometheus}
        - name: tsdb
          emptyDir: {sizeLimit: 512Mi}
---
apiVersion: v1
kind: Service
metadata:
  name: prometheus
  labels: {app: prometheus}
spec:
  selector: {app: prometheus}
  ports:
    - {name: http, port: 9090}
