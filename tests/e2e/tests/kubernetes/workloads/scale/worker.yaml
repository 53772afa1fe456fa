apiVersion: apps/v1
kind: Deployment
metadata: {name: worker}
spec:
  selector:
    matchLabels: {app: worker}
  template:
    metadata:
      labels: {app: worker}
    spec:
      enableServiceLinks: false
      securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
      initContainers:
        - name: install
          image: workqueue-worker:0.1.0
          args: [install, /tools]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: tools, mountPath: /tools}]
      containers:
        - name: worker
          image: cluster.local/tools:1
          command: [/tools/workqueue-worker, work, --jobs=1, --state=/tools/state]
          env:
            - {name: WORKQUEUE_WORKER_URL, value: "http://workqueue-worker:8650"}
            - {name: WORKQUEUE_WORKER_TOKEN_FILE, value: /etc/workqueue/tokens}
          readinessProbe:
            httpGet: {path: /readyz, port: 9651}
            periodSeconds: 1
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: tools, mountPath: /tools}
            - {name: tokens, mountPath: /etc/workqueue}
      volumes:
        - {name: tools, emptyDir: {}}
        - {name: tokens, secret: {secretName: workqueue}}
