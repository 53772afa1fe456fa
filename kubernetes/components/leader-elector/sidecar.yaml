# A patch for each labelled workload. kustomize ignores the kind and the name below.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    metadata:
      labels: {container-patterns/leader-elector: enabled}
      annotations: {container-patterns/election: default}
    spec:
      initContainers:
        - name: leader-elector
          image: leader-elector:0.1.0
          restartPolicy: Always
          env:
            - {name: LEADER_ELECTOR_BACKEND, value: kubernetes}
            - name: LEADER_ELECTOR_ELECTION
              valueFrom: {fieldRef: {fieldPath: "metadata.annotations['container-patterns/election']"}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: LEADER_ELECTOR_CONFIG, value: /etc/leader-elector/leader-elector.yml}
            - {name: LEADER_ELECTOR_WATCH_INTERVAL, value: 1s}
            - {name: LEADER_ELECTOR_PRE_DRAIN, value: 0s}
          ports:
            - {name: elector-probe, containerPort: 9611}
          # The application starts whatever the state of the election, and stays in its Services through an outage.
          startupProbe:
            httpGet: {path: /livez, port: elector-probe}
            periodSeconds: 1
            failureThreshold: 120
          readinessProbe:
            httpGet: {path: /pod-readyz, port: elector-probe}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: elector-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 20m, memory: 16Mi}
            limits: {memory: 128Mi}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: leader-elector, mountPath: /etc/leader-elector, readOnly: true}
            - name: leader-elector-token
              mountPath: /var/run/secrets/kubernetes.io/serviceaccount
              readOnly: true
      volumes:
        - name: leader-elector
          projected:
            sources:
              # An empty file, which the file of the same name in the ConfigMap replaces.
              - downwardAPI:
                  items:
                    - path: leader-elector.yml
                      fieldRef: {fieldPath: "metadata.annotations['container-patterns/empty']"}
              - configMap: {name: leader-elector, optional: true}
              - secret: {name: leader-elector, optional: true}
        # Only the sidecar mounts this volume, which works with `automountServiceAccountToken: false` too.
        - name: leader-elector-token
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
