# The workers. Replace the image of the container `worker` with one that has your commands. They can
# read the worker's token, so it is only a `work` token; shim/worker.yaml hides it from them. There is
# no `replicas`, so that `kubectl apply` does not undo a scaler.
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
      containers:
        - name: worker
          image: python:3.12-slim
          # --jobs commands run at once, and must fit this container's limits.
          command: [/tools/workqueue-worker, work, --jobs=1, --grace=50s]
          env:
            - {name: WORKQUEUE_WORKER_URL, value: "http://workqueue-worker:8650"}
            - {name: WORKQUEUE_WORKER_TOKEN_FILE, value: /etc/workqueue/tokens}
            - {name: WORKQUEUE_WORKER_STATE, value: /tmp/workqueue}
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
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            - {name: tools, mountPath: /tools, readOnly: true}
            - {name: tokens, mountPath: /etc/workqueue, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tools
          emptyDir: {}
        - name: tmp
          emptyDir: {}
        - name: tokens
          secret:
            secretName: workqueue
            items: [{key: work-token, path: tokens}]
