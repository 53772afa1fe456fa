{{/* `cargo xtask docs` generates this file from kubernetes/components/ and schemas/. */}}

{{- define "container-patterns.components.ambassador-proxy" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    metadata:
      labels: {container-patterns/ambassador-proxy: enabled}
    spec:
      initContainers:
        - name: ambassador-proxy
          image: ambassador-proxy:0.1.0
          restartPolicy: Always
          env:
            - {name: AMBASSADOR_PROXY_CONFIG, value: /etc/ambassador-proxy/nutcracker.yml}
            - {name: AMBASSADOR_PROXY_WATCH_INTERVAL, value: 1s}
            - {name: AMBASSADOR_PROXY_PRE_DRAIN, value: 0s}
          ports:
            - {name: proxy-probe, containerPort: 9621}
            - {name: proxy-stats, containerPort: 22222}
          startupProbe:
            httpGet: {path: /startupz, port: proxy-probe}
            periodSeconds: 1
            failureThreshold: 120
          readinessProbe:
            httpGet: {path: /readyz, port: proxy-probe}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: proxy-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 50m, memory: 32Mi}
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
            - {name: ambassador-proxy, mountPath: /etc/ambassador-proxy, readOnly: true}
      volumes:
        - name: ambassador-proxy
          projected:
            sources:
              - configMap: {name: ambassador-proxy}
              - secret: {name: ambassador-proxy, optional: true}
{{- end }}

{{- define "container-patterns.keys.ambassador-proxy" }}
auto_eject_hosts backlog client_connections client_password_file cluster compat disconnect_on_server_loss distribution drop_abandoned_requests eject_mode flush_all hash hash_tag key_bytes keyspace_commands listen miss_on_read_error open_to_network own_connections passthrough preconnect read_from_replicas redis redis_auth redis_db redis_user request_max resp3 reuseport sentinel sentinel_password_file sentinel_shards sentinel_user server_connections server_failure_limit server_password_file server_retry_timeout server_user servers split_transactions tcpkeepalive timeout tls
{{- end }}

{{- define "container-patterns.components.container-init" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    metadata:
      labels: {container-patterns/container-init: enabled}
    spec:
      shareProcessNamespace: true
      initContainers:
        - name: container-init
          image: container-init:0.1.0
          restartPolicy: Always
          args: [sidecar]
          env:
            - {name: CONTAINER_INIT_CONFIG, value: /etc/container-init/container-init.yml}
            - {name: CONTAINER_INIT_WATCH_INTERVAL, value: 1s}
            - {name: CONTAINER_INIT_PRE_DRAIN, value: 0s}
          ports:
            - {name: init-probe, containerPort: 9671}
          startupProbe:
            httpGet: {path: /startupz, port: init-probe}
            periodSeconds: 1
            failureThreshold: 120
          readinessProbe:
            httpGet: {path: /pod-readyz, port: init-probe}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: init-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 64Mi}
          securityContext:
            privileged: null
            seccompProfile: {type: RuntimeDefault, localhostProfile: null}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: null}
          volumeMounts:
            - {name: container-init, mountPath: /etc/container-init, readOnly: true}
      volumes:
        - name: container-init
          projected:
            sources:
              - downwardAPI:
                  items:
                    - path: container-init.yml
                      fieldRef: {fieldPath: "metadata.annotations['container-patterns/empty']"}
              - configMap: {name: container-init, optional: true}
              - secret: {name: container-init, optional: true}
{{- end }}

{{- define "container-patterns.keys.container-init" }}
admin-addr admin-socket admin-token-file check-every check-timeout drain dump-signal exit-map exit-on-network-loss forward-udp grace group hook-timeout idle ignore-resize interface live log log-format logs logs-dir metrics-from operate-token-file pod-page pre-drain probe-addr process read-token-file ready replicate replicate-api replicate-max replicate-secret-file restart restore restore-after-startup rewrite save save-after-exit save-dir startup stop undrain wait-for wait-timeout watch-interval
{{- end }}

{{- define "container-patterns.components.leader-elector" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    metadata:
      labels: {container-patterns/leader-elector: enabled}
      annotations: {container-patterns/election: default}
    spec:
      initContainers:
        - name: leader-elector
          image: leader-elector:0.1.0
          restartPolicy: Always
          env:
            - {name: LEADER_ELECTOR_BACKEND, value: kubernetes}
            - name: LEADER_ELECTOR_ELECTION
              valueFrom: {fieldRef: {fieldPath: "metadata.annotations['container-patterns/election']"}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: LEADER_ELECTOR_CONFIG, value: /etc/leader-elector/leader-elector.yml}
            - {name: LEADER_ELECTOR_WATCH_INTERVAL, value: 1s}
            - {name: LEADER_ELECTOR_PRE_DRAIN, value: 0s}
          ports:
            - {name: elector-probe, containerPort: 9611}
          startupProbe:
            httpGet: {path: /livez, port: elector-probe}
            periodSeconds: 1
            failureThreshold: 120
          readinessProbe:
            httpGet: {path: /pod-readyz, port: elector-probe}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: elector-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 20m, memory: 16Mi}
            limits: {memory: 128Mi}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: leader-elector, mountPath: /etc/leader-elector, readOnly: true}
            - name: leader-elector-token
              mountPath: /var/run/secrets/kubernetes.io/serviceaccount
              readOnly: true
      volumes:
        - name: leader-elector
          projected:
            sources:
              - downwardAPI:
                  items:
                    - path: leader-elector.yml
                      fieldRef: {fieldPath: "metadata.annotations['container-patterns/empty']"}
              - configMap: {name: leader-elector, optional: true}
              - secret: {name: leader-elector, optional: true}
        - name: leader-elector-token
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
{{- end }}

{{- define "container-patterns.keys.leader-elector" }}
admin-addr admin-socket admin-token-file advertise app-health-failures app-health-file app-health-interval app-health-url app-port await-resign backend data-dir dead-after election election-namespace election-ticks etcd-ca etcd-cert etcd-endpoints etcd-key etcd-password-file etcd-prefix etcd-user exit-on-network-loss expect follow-pods grace group heartbeat-ticks http http-names-only http-token-file id insecure-peers kubeconfig kubernetes-ca kubernetes-default-ttl kubernetes-token-file kubernetes-url leader-label log log-format max-voters min-voters mode on-lost operate-token-file peer-ca peer-cert peer-key peer-listen peer-secret-file peers peers-dns peers-file peers-template pre-drain priority probe-addr read-token-file ready-needs-quorum replicate replicate-api replicate-max replicate-secret-file save-dir signal-process stop-margin storage tick token-floor ttl use-cluster-credentials watch-interval witness
{{- end }}

{{- define "container-patterns.components.log-sidecar" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    metadata:
      labels: {container-patterns/log-sidecar: enabled}
    spec:
      initContainers:
        - name: log-sidecar
          image: log-sidecar:0.1.0
          restartPolicy: Always
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - {name: LOG_SIDECAR_STATE_DIR, value: /var/lib/log-sidecar/journal}
            - {name: LOG_SIDECAR_CONFIG, value: /etc/log-sidecar/log-sidecar.yml}
            - {name: LOG_SIDECAR_WATCH_INTERVAL, value: 1s}
            - {name: LOG_SIDECAR_PRE_DRAIN, value: 0s}
          envFrom:
            - secretRef: {name: log-sidecar, optional: true}
          ports:
            - {name: logs-probe, containerPort: 9641}
          startupProbe:
            httpGet: {path: /livez, port: logs-probe}
            periodSeconds: 1
            failureThreshold: 120
          readinessProbe:
            httpGet: {path: /livez, port: logs-probe}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: logs-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 256Mi}
          securityContext:
            privileged: null
            seccompProfile: {type: RuntimeDefault, localhostProfile: null}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: null}
          volumeMounts:
            - {name: log-sidecar, mountPath: /etc/log-sidecar, readOnly: true}
            - {name: log-sidecar-state, mountPath: /var/lib/log-sidecar}
      volumes:
        - name: log-sidecar
          projected:
            sources:
              - configMap: {name: log-sidecar}
              - secret: {name: log-sidecar, optional: true}
        - name: log-sidecar-state
          emptyDir: {}
{{- end }}

{{- define "container-patterns.keys.log-sidecar" }}
admin-addr admin-socket admin-token-file compression cut date-from delete-after exit-on-network-loss grace ignore-older layout log log-format logs max-pinned operate-token-file pre-drain probe-addr read-token-file redact replicate replicate-api replicate-max replicate-secret-file roll save-dir spare state state-dir store watch-interval
{{- end }}

{{- define "container-patterns.components.metrics-adapter" }}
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
            - {name: METRICS_ADAPTER_JVM_METRICS, value: "true"}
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
              - downwardAPI:
                  items:
                    - path: metrics-adapter.yml
                      fieldRef: {fieldPath: "metadata.annotations['container-patterns/empty']"}
              - configMap: {name: metrics-adapter, optional: true}
              - secret: {name: metrics-adapter, optional: true}
{{- end }}

{{- define "container-patterns.keys.metrics-adapter" }}
admin-addr admin-socket admin-token-file await-scrape body-bytes-max connections-max exit-on-network-loss family-series-max grace inputs jvm-metrics label-bytes-max lifecycle limits listen log log-format metrics-path modules naming operate-token-file otlp-listen overflow pod-expect pod-metrics pre-drain probe-addr prometheus pulled-series-max read-token-file replicas replicate replicate-api replicate-max replicate-secret-file save-dir scrape-margin scrape-timeout scrape-timeout-max series-bytes-max series-max stale-max statsd-listen target-scrapes-max target-sessions-max targets watch-interval web
{{- end }}

{{- define "container-patterns.components.leader-elector-raft" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      initContainers:
        - name: leader-elector
          env:
            - name: LEADER_ELECTOR_ELECTION
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: LEADER_ELECTOR_GROUP, value: $(POD_NAMESPACE)/$(LEADER_ELECTOR_ELECTION)}
            - {name: LEADER_ELECTOR_BACKEND, value: raft}
            - {name: LEADER_ELECTOR_FOLLOW_PODS, value: "true"}
            - {name: LEADER_ELECTOR_PEER_SECRET_FILE, value: /etc/leader-elector/peer-secret}
          ports:
            - {name: elector-peers, containerPort: 4041}
          volumeMounts:
            - {name: leader-elector-state, mountPath: /var/lib/leader-elector}
      volumes:
        - name: leader-elector-state
          emptyDir: {}
{{- end }}

{{- define "container-patterns.components.leader-exec" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      initContainers:
        - name: leader-exec
          image: leader-elector:0.1.0
          args: [install, /leader-exec]
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 20m, memory: 16Mi}
            limits: {memory: 128Mi}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: leader-exec, mountPath: /leader-exec}
      volumes:
        - name: leader-exec
          emptyDir: {}
{{- end }}

{{- define "container-patterns.components.leader-handover" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      initContainers:
        - name: leader-elector
          lifecycle:
            preStop:
              exec: {command: [/leader-elector, ctl, pause, --for=10m]}
{{- end }}

{{- define "container-patterns.components.leader-label" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      initContainers:
        - name: leader-elector
          env:
            - {name: LEADER_ELECTOR_LEADER_LABEL, value: container-patterns/leader}
{{- end }}

{{- define "container-patterns.components.metrics-adapter-job" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      initContainers:
        - name: metrics-adapter
          env:
            - {name: METRICS_ADAPTER_AWAIT_SCRAPE, value: "true"}
            - {name: METRICS_ADAPTER_GRACE, value: 75s}
{{- end }}

{{- define "container-patterns.components.pod-monitor" }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: container-patterns
spec:
  selector: {}
  podMetricsEndpoints:
    - relabelings:
        - action: keep
          sourceLabels: [__meta_kubernetes_pod_container_port_name, __meta_kubernetes_pod_container_port_number]
          regex: (.+-)?probe;96[1-7]1|adapter-metrics;.+
        - sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: job
        - sourceLabels: [__meta_kubernetes_pod_controller_name]
          regex: (.+)
          targetLabel: job
        - sourceLabels: [__meta_kubernetes_pod_controller_name, __meta_kubernetes_pod_label_pod_template_hash]
          regex: (.+)-[^-]+;.+
          targetLabel: job
        - sourceLabels: [__meta_kubernetes_pod_label_container_patterns_group]
          regex: (.+)
          targetLabel: job
{{- end }}
