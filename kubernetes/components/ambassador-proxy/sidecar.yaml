# A patch for each labelled workload. kustomize ignores the kind and the name below.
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
