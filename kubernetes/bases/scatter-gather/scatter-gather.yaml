apiVersion: apps/v1
kind: Deployment
metadata:
  name: scatter-gather
  labels: {app: scatter-gather}
spec:
  replicas: 2
  selector:
    matchLabels: {app: scatter-gather}
  template:
    metadata:
      labels: {app: scatter-gather}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: scatter-gather
          image: scatter-gather:0.1.0
          env:
            - {name: SCATTER_GATHER_CONFIG, value: /etc/scatter-gather/routes.yml}
            - {name: SCATTER_GATHER_WATCH_INTERVAL, value: 1s}
          ports:
            - {name: http, containerPort: 8080}
            - {name: gather-probe, containerPort: 9661}
          readinessProbe:
            httpGet: {path: /readyz, port: gather-probe}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: gather-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 50m, memory: 16Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: routes, mountPath: /etc/scatter-gather, readOnly: true}
      volumes:
        - name: routes
          configMap: {name: routes}
---
apiVersion: v1
kind: Service
metadata:
  name: scatter-gather
spec:
  selector: {app: scatter-gather}
  ports:
    - {name: http, port: 8080}
