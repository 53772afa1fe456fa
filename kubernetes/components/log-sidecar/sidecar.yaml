# A patch for each labelled workload. kustomize ignores the kind and the name below.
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
          # /readyz fails when logs wait for too long. A store that is down must neither keep the
          # application from starting nor take it out of its Service, so all probes use /livez.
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
            # With much less CPU, a full node delays the reading of files until truncation erases lines.
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 256Mi}
          securityContext:
            # The user comes from the application. `null` removes the permissions that were copied with it.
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
