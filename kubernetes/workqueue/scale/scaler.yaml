apiVersion: apps/v1
kind: Deployment
metadata:
  name: scaler
  labels: {app: scaler}
spec:
  replicas: 1
  selector:
    matchLabels: {app: scaler}
  template:
    metadata:
      labels: {app: scaler}
    spec:
      enableServiceLinks: false
      serviceAccountName: scaler
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: workqueue-worker
          image: workqueue-worker:0.1.0
          # The example submits texts from the directory of a worker, so one must run.
          # --slots is the value of --jobs in worker.yaml.
          args: [scale, --deployment=worker, --min=1, --max=4, --slots=1]
          env:
            - {name: WORKQUEUE_WORKER_URL, value: "http://workqueue-worker:8650"}
            - {name: WORKQUEUE_WORKER_TOKEN_FILE, value: /etc/workqueue/tokens}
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
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tokens, mountPath: /etc/workqueue, readOnly: true}
      volumes:
        - name: tokens
          secret: {secretName: workqueue}
