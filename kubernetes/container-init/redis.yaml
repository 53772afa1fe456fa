# CONTAINER-INIT: three unmodified programs get the same management interface
#
# compose/container-init.yml explains the example. In each pod, an init container copies
# container-init into a volume, and the main container starts its program with it. Type the commands
# below in the root folder of this repository.
#
# 1. Start
#
# Build the image and load it into the cluster. The second command is for a cluster that kind runs.
# For any other cluster, push the image to a registry and enter its name there as `image` in the
# manifests. Leave this step out if this file comes from a release, because it names a published
# image then.
#
#     cargo xtask images container-init
#     kind load docker-image container-init:0.1.0
#
# Create the configuration and start the containers:
#
#     kubectl create configmap web --from-file=compose/container-init/web.py
#     kubectl create configmap bank --from-file=compose/container-init/Bank.java
#     kubectl create configmap prometheus --from-file=compose/container-init/prometheus.yml
#     kubectl apply -f kubernetes/container-init/
#
# 2. Use
#
# `kubectl port-forward` keeps running, so use another terminal for each. Prometheus is then at
# http://localhost:9090/graph.
#
#     kubectl port-forward deployment/prometheus 9090
#     kubectl port-forward deployment/web 8000 9671
#     curl -X POST http://localhost:8000/visit
#     curl http://localhost:9671/metrics
#     kubectl exec deployment/bank -- /init/container-init ctl threads --dump
#
# 3. Break
#
# Pause Redis. Its pod and that of the web service are not ready meanwhile:
#
#     kubectl exec redis-0 -- /init/container-init ctl pause --for 30s
#     kubectl get pods
#
# Delete the pod of Redis. container-init saves the data first, and restores it in the next pod:
#
#     kubectl delete pod redis-0
#     curl http://localhost:8000/
#
# 4. Remove
#
#     kubectl delete -f kubernetes/container-init/
#     kubectl delete configmap web bank prometheus
#     kubectl delete persistentvolumeclaim state-redis-0
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: redis
  labels: {app: redis}
spec:
  serviceName: redis
  replicas: 1
  selector:
    matchLabels: {app: redis}
  template:
    metadata:
      labels: {app: redis}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9671"
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        # The group that may write to the volumes.
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: container-init
          image: container-init:0.1.0
          args: ["install", "/opt/container-init"]
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 64Mi}
          securityContext: &hardened
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: init, mountPath: /opt/container-init}
      containers:
        - name: redis
          image: redis:7.2
          command:
            - /init/container-init
            - --ready=exec:redis-cli -e ping
            - --save-dir=/state
            - --save=exec:redis-cli --rdb -
            - --restore=exec:cat > /data/dump.rdb
            - --
          # Without the last setting, Redis waits 5 seconds before it answers `redis-cli --rdb`.
          args: ["redis-server", "--dir", "/data", "--save", "", "--protected-mode", "no", "--repl-diskless-sync-delay", "0"]
          ports:
            - {name: redis, containerPort: 6379}
            - {name: probe, containerPort: 9671}
          startupProbe:
            httpGet: {path: /startupz, port: probe}
            periodSeconds: 1
            failureThreshold: 60
          readinessProbe:
            httpGet: {path: /readyz, port: probe}
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /livez, port: probe}
            periodSeconds: 10
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 96Mi}
          securityContext: *hardened
          volumeMounts:
            - {name: init, mountPath: /init, readOnly: true}
            - {name: data, mountPath: /data}
            - {name: state, mountPath: /state}
      volumes:
        - name: init
          emptyDir: {sizeLimit: 128Mi}
        - name: data
          emptyDir: {sizeLimit: 16Mi}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 64Mi}
---
apiVersion: v1
kind: Service
metadata:
  name: redis
  labels: {app: redis}
spec:
  # A headless Service that also names pods that are not ready, so Prometheus reads them during a pause.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: redis}
  ports:
    - {name: redis, port: 6379}
    - {name: probe, port: 9671}
