# Redis, whose data container-init saves and restores.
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
        # The group with write access to the volumes.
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
            - --save=exec:redis-cli -e save >&2 && cat /data/dump.rdb
            - --save-after-exit=exec:cat /data/dump.rdb
            # After a crash, dump.rdb can be newer than the saved state, so it is never overwritten.
            - |-
              --restore=exec:if [ ! -e /data/dump.rdb ]; then
                cd /data && cat > new.rdb && if [ -s new.rdb ]; then mv new.rdb dump.rdb; fi
              elif tail -n +2 /state/container-init.state | head -c -73 | cmp -s - /data/dump.rdb; then
                cat > /dev/null
              fi
            - --
          # With a save rule, Redis writes dump.rdb on exit, including every acknowledged write.
          args: ["redis-server", "--dir", "/data", "--save", "86400 1", "--protected-mode", "no"]
          ports:
            - {name: redis, containerPort: 6379}
            - {name: init-probe, containerPort: 9671}
          startupProbe:
            httpGet: {path: /startupz, port: init-probe}
            periodSeconds: 1
            failureThreshold: 60
          readinessProbe:
            httpGet: {path: /readyz, port: init-probe}
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /livez, port: init-probe}
            timeoutSeconds: 10
            failureThreshold: 6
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
  # A headless Service that also lists pods that are not ready, so Prometheus scrapes them during a pause.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: redis}
  ports:
    - {name: redis, port: 6379}
    - {name: probe, port: 9671}
