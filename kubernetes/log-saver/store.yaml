# An S3-compatible store for trying the recipe. Use your own store in production: this one loses its
# data with its pod.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: store
  labels: {app: store}
spec:
  replicas: 1
  selector:
    matchLabels: {app: store}
  template:
    metadata:
      labels: {app: store}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: store
          image: chrislusf/seaweedfs:4.48
          command: ["weed"]
          args:
            - server
            - -ip=127.0.0.1
            - -ip.bind=0.0.0.0
            - -dir=/data
            - -volume.max=20
            - -master.telemetry=false
            - -filer
            - -s3
            - -s3.config=/etc/store/identities.json
          ports:
            - {name: s3, containerPort: 8333}
          readinessProbe:
            tcpSocket: {port: s3}
          livenessProbe:
            tcpSocket: {port: s3}
            initialDelaySeconds: 30
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: store, mountPath: /etc/store, readOnly: true}
      volumes:
        - name: data
          emptyDir: {}
        - name: tmp
          emptyDir: {}
        - name: store
          configMap: {name: store}
---
apiVersion: v1
kind: Service
metadata:
  name: store
spec:
  selector: {app: store}
  ports:
    - {name: s3, port: 8333}
---
# The credentials that the store accepts. They match the Secret log-sidecar.
apiVersion: v1
kind: ConfigMap
metadata:
  name: store
data:
  identities.json: |
    {"identities": [{"name": "any", "actions": ["Admin"], "credentials": [{"accessKey": "any", "secretKey": "any"}]}]}
