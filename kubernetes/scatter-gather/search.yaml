# The servers of the two shards, and the merge container.
#
# Headless Services expose each pod to scatter-gather, so it can retry a failed request on another pod.
# Cluster DNS caches records for 30 seconds. With minReadySeconds, a rolling update stops the last old
# pod only after DNS lists a new one.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shard-0
  labels: {app: shard-0}
spec:
  serviceName: shard-0
  replicas: 2
  minReadySeconds: 35
  selector:
    matchLabels: {app: shard-0}
  template:
    metadata:
      labels: {app: shard-0}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: leaf
          image: python:3.12-slim
          command: [python3, /app/search.py, leaf]
          ports:
            - {name: http, containerPort: 8000}
          readinessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /health, port: http}
            timeoutSeconds: 10
            failureThreshold: 6
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: search, mountPath: /app, readOnly: true}
      volumes:
        - name: search
          configMap: {name: search}
---
apiVersion: v1
kind: Service
metadata:
  name: shard-0
spec:
  clusterIP: None
  selector: {app: shard-0}
  ports:
    - {name: http, port: 8000}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shard-1
  labels: {app: shard-1}
spec:
  serviceName: shard-1
  replicas: 2
  minReadySeconds: 35
  selector:
    matchLabels: {app: shard-1}
  template:
    metadata:
      labels: {app: shard-1}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: leaf
          image: python:3.12-slim
          command: [python3, /app/search.py, leaf]
          ports:
            - {name: http, containerPort: 8000}
          readinessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /health, port: http}
            timeoutSeconds: 10
            failureThreshold: 6
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: search, mountPath: /app, readOnly: true}
      volumes:
        - name: search
          configMap: {name: search}
---
apiVersion: v1
kind: Service
metadata:
  name: shard-1
spec:
  clusterIP: None
  selector: {app: shard-1}
  ports:
    - {name: http, port: 8000}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: merge
  labels: {app: merge}
spec:
  replicas: 1
  minReadySeconds: 35
  selector:
    matchLabels: {app: merge}
  template:
    metadata:
      labels: {app: merge}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: merge
          image: python:3.12-slim
          command: [python3, /app/search.py, merge]
          ports:
            - {name: http, containerPort: 8000}
          readinessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /health, port: http}
            timeoutSeconds: 10
            failureThreshold: 6
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: search, mountPath: /app, readOnly: true}
      volumes:
        - name: search
          configMap: {name: search}
---
apiVersion: v1
kind: Service
metadata:
  name: merge
spec:
  clusterIP: None
  selector: {app: merge}
  ports:
    - {name: http, port: 8000}
