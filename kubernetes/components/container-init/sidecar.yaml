# A patch for each labelled workload. kustomize ignores the kind and the name below.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    metadata:
      labels: {container-patterns/container-init: enabled}
    spec:
      shareProcessNamespace: true
      initContainers:
        - name: container-init
          image: container-init:0.1.0
          restartPolicy: Always
          args: [sidecar]
          env:
            - {name: CONTAINER_INIT_CONFIG, value: /etc/container-init/container-init.yml}
            - {name: CONTAINER_INIT_WATCH_INTERVAL, value: 1s}
            - {name: CONTAINER_INIT_PRE_DRAIN, value: 0s}
          ports:
            - {name: init-probe, containerPort: 9671}
          # /startupz does not wait for the program, which starts after the sidecar.
          startupProbe:
            httpGet: {path: /startupz, port: init-probe}
            periodSeconds: 1
            failureThreshold: 120
          readinessProbe:
            httpGet: {path: /pod-readyz, port: init-probe}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: init-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 64Mi}
          securityContext:
            # The user comes from the application. `null` removes the permissions that were copied with it.
            privileged: null
            seccompProfile: {type: RuntimeDefault, localhostProfile: null}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: null}
          volumeMounts:
            - {name: container-init, mountPath: /etc/container-init, readOnly: true}
      volumes:
        - name: container-init
          projected:
            sources:
              # An empty file, which the file of the same name in the ConfigMap replaces.
              - downwardAPI:
                  items:
                    - path: container-init.yml
                      fieldRef: {fieldPath: "metadata.annotations['container-patterns/empty']"}
              - configMap: {name: container-init, optional: true}
              - secret: {name: container-init, optional: true}
