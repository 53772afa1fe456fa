# Three instances of the application. Their label adds leader-elector to each pod.
# See kustomization.yaml for how to start them.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: app
  labels:
    app: app
    container-patterns/leader-elector: enabled
  annotations: {container-patterns/election: work}
spec:
  serviceName: app
  replicas: 3
  # All pods start together. The group bootstraps only when all members respond, so starting them in
  # order would delay the first leader.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: app}
  template:
    metadata:
      labels: {app: app}
    spec:
      # Otherwise the containers get environment variables for each Service of the namespace.
      enableServiceLinks: false
      serviceAccountName: app
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        # The group with write access to the volume.
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      # A node or a zone that fails should take only one member with it.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: app}}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: app}}
      containers:
        - name: app
          image: python:3.12-slim
          command: ["python3", "/app/app.py"]
          env:
            - {name: HOLD, value: renew}
          ports:
            - {name: http, containerPort: 8000}
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            failureThreshold: 30
          readinessProbe:
            httpGet: {path: /healthz, port: http}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 96Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: app, mountPath: /app, readOnly: true}
      volumes:
        - name: app
          configMap: {name: app}
  volumeClaimTemplates:
    - metadata:
        name: leader-elector-state
        labels: {app: app}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 64Mi}
---
# This headless Service gives each pod a DNS name. The members have to find each other before they
# are ready, so the names of pods that are not ready are published as well.
apiVersion: v1
kind: Service
metadata:
  name: app
  labels: {app: app}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: app}
  ports:
    - {name: peers, port: 4041}
---
# This Service routes only to the leader's pod, on which the sidecar sets the second label.
apiVersion: v1
kind: Service
metadata:
  name: leader
  labels: {app: app}
spec:
  selector: {app: app, container-patterns/leader: "true"}
  ports:
    - {name: http, port: 8000}
---
# When nodes are drained, only one member is down at a time, so the group keeps its quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: app
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: app}
