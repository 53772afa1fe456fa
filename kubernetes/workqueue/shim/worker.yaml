# Workers whose commands must not see the token. The sidecar workqueue-worker holds it, fetches work
# and publishes. The container `worker` only runs the commands: replace its image with yours. Native
# sidecars (init containers that keep running) need Kubernetes 1.29 or later.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: worker
  labels: {app: worker}
spec:
  selector:
    matchLabels: {app: worker}
  template:
    metadata:
      labels: {app: worker}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      # Longer than --grace, which must cover the longest command.
      terminationGracePeriodSeconds: 60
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
          # --jobs commands must fit the limits of the container `worker`, which this container cannot see.
          args: [work, --jobs=1, --shim, /shared/shim.sock]
          env:
            - {name: WORKQUEUE_WORKER_URL, value: "http://workqueue-worker:8650"}
            - {name: WORKQUEUE_WORKER_TOKEN_FILE, value: /etc/workqueue/tokens}
            - {name: WORKQUEUE_WORKER_STATE, value: /shared/state}
            - {name: WORKQUEUE_WORKER_PRE_DRAIN, value: 0s}
          # The variables of a bucket for `publish`. For a directory, mount a volume in this container.
          envFrom:
            - secretRef: {name: worker-env, optional: true}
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
          command: [/tools/workqueue-worker, shim, /shared/shim.sock, --grace=50s, --pre-drain=0s]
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
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tools
          emptyDir: {}
        - name: shared
          emptyDir: {}
        - name: tmp
          emptyDir: {}
        - name: tokens
          secret:
            secretName: workqueue
            items: [{key: work-token, path: tokens}]
