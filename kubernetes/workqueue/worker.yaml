# The workers. In each pod, the sidecar workqueue-worker holds the token and fetches work from the
# queue. The container `worker` runs the commands in the public Python image, and needs neither the
# token nor a network. Native sidecars (init containers that keep running) need Kubernetes 1.29 or
# later.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: worker
  labels: {app: worker}
spec:
  replicas: 2
  selector:
    matchLabels: {app: worker}
  template:
    metadata:
      labels: {app: worker}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: install
          image: workqueue-worker:0.1.0
          args: [install, /tools]
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 32Mi}
          volumeMounts:
            - {name: tools, mountPath: /tools}
        - name: workqueue-worker
          image: workqueue-worker:0.1.0
          restartPolicy: Always
          # Without --jobs, a large node would run more commands than the memory limits allow.
          args: [work, --jobs=2, --shim, /shared/shim.sock]
          env:
            - {name: WORKQUEUE_WORKER_URL, value: "http://workqueue-worker:8650"}
            - {name: WORKQUEUE_WORKER_TOKEN_FILE, value: /etc/workqueue/tokens}
            - {name: WORKQUEUE_WORKER_STATE, value: /shared/state}
            - {name: WORKQUEUE_WORKER_PRE_DRAIN, value: 0s}
          ports:
            - {name: queue-probe, containerPort: 9651}
          readinessProbe:
            httpGet: {path: /readyz, port: queue-probe}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: queue-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 20m, memory: 32Mi}
            limits: {memory: 64Mi}
          volumeMounts:
            - {name: shared, mountPath: /shared}
            - {name: tokens, mountPath: /etc/workqueue, readOnly: true}
      containers:
        - name: worker
          image: python:3.12-slim
          command: [/tools/workqueue-worker, shim, /shared/shim.sock]
          readinessProbe:
            exec: {command: [/tools/workqueue-worker, healthcheck]}
            periodSeconds: 5
          livenessProbe:
            exec: {command: [/tools/workqueue-worker, healthcheck, live]}
            timeoutSeconds: 10
            failureThreshold: 6
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            - {name: tools, mountPath: /tools, readOnly: true}
            - {name: shared, mountPath: /shared}
            - {name: words, mountPath: /app, readOnly: true}
      volumes:
        - name: tools
          emptyDir: {}
        - name: shared
          emptyDir: {}
        - name: words
          configMap: {name: words}
        - name: tokens
          secret: {secretName: workqueue}
