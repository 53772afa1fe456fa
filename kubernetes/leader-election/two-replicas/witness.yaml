# The third member of the group. It votes and stores the leases, but has no application and never
# leads.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: witness
  labels: {app: witness}
spec:
  serviceName: witness
  replicas: 1
  selector:
    matchLabels: {app: witness}
  template:
    metadata:
      labels: {app: witness, container-patterns/group: app}
    spec:
      # Otherwise the containers get environment variables for each Service of the namespace.
      enableServiceLinks: false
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
          labelSelector: {matchLabels: {container-patterns/group: app}}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {container-patterns/group: app}}
      containers:
        - name: leader-elector
          image: leader-elector:0.1.0
          # The member is named after its pod, by the variable POD_NAME.
          args:
            - --witness
            - --follow-pods
            - --watch-interval=1s
            - --config=/etc/leader-elector/leader-elector.yml
            - --peer-secret-file=/etc/leader-elector/peer-secret
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          ports:
            - {name: elector-peers, containerPort: 4041}
            - {name: elector-probe, containerPort: 9611}
          startupProbe:
            httpGet: {path: /startupz, port: elector-probe}
            periodSeconds: 1
            failureThreshold: 120
          readinessProbe:
            httpGet: {path: /readyz, port: elector-probe}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: elector-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 50m, memory: 16Mi}
            limits: {memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/leader-elector}
            - {name: leader-elector, mountPath: /etc/leader-elector, readOnly: true}
      volumes:
        - name: leader-elector
          projected:
            sources:
              - configMap: {name: leader-elector}
              - secret: {name: leader-elector}
  volumeClaimTemplates:
    - metadata:
        name: state
        labels: {app: witness}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 64Mi}
---
# This headless Service gives the pod a DNS name. The members have to find each other before they
# are ready, so the names of pods that are not ready are published as well.
apiVersion: v1
kind: Service
metadata:
  name: witness
  labels: {app: witness}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: witness}
  ports:
    - {name: peers, port: 4041}
