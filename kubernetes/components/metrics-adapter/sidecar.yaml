# A patch for each labelled workload. kustomize ignores the kind and the name below.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    metadata:
      labels: {container-patterns/metrics-adapter: enabled}
    spec:
      initContainers:
        - name: metrics-adapter
          image: metrics-adapter:0.1.0
          restartPolicy: Always
          env:
            - {name: METRICS_ADAPTER_STATSD_LISTEN, value: ":8125,:9125"}
            # Each JVM that the adapter reads also gets the metrics of jmx_exporter's Java agent.
            - {name: METRICS_ADAPTER_JVM_METRICS, value: "true"}
            # The series must fit into the memory of the container.
            - {name: METRICS_ADAPTER_SERIES_BYTES_MAX, value: 64M}
            - {name: METRICS_ADAPTER_CONFIG, value: /etc/metrics-adapter/metrics-adapter.yml}
            - {name: METRICS_ADAPTER_WATCH_INTERVAL, value: 1s}
            - {name: METRICS_ADAPTER_PRE_DRAIN, value: 0s}
          ports:
            - {name: adapter-probe, containerPort: 9631}
            - {name: adapter-metrics, containerPort: 9102}
          startupProbe:
            httpGet: {path: /startupz, port: adapter-probe}
            periodSeconds: 1
            failureThreshold: 120
          # A paused adapter must not take the application out of its Services.
          readinessProbe:
            httpGet: {path: /livez, port: adapter-probe}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: adapter-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 20m, memory: 32Mi}
            limits: {memory: 256Mi}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: metrics-adapter, mountPath: /etc/metrics-adapter, readOnly: true}
      volumes:
        - name: metrics-adapter
          projected:
            sources:
              # An empty file, which the file of the same name in the ConfigMap replaces.
              - downwardAPI:
                  items:
                    - path: metrics-adapter.yml
                      fieldRef: {fieldPath: "metadata.annotations['container-patterns/empty']"}
              - configMap: {name: metrics-adapter, optional: true}
              - secret: {name: metrics-adapter, optional: true}
