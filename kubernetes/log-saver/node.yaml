# log-sidecar as an agent on each node. It saves what all containers write to stdout and stderr.
#
# The kubelet keeps these logs in files below /var/log/pods. They are saved as they are, in the
# format of the container runtime (CRI).
#
# 1. Start
#
# Start the recipe in kustomization.yaml, which brings the store and its credentials. The agents run
# as root and mount directories of the node, which only a privileged namespace allows. With any other
# Pod Security Standard, Kubernetes creates no pod. For the namespace `default`:
#
#     kubectl label --overwrite namespace default pod-security.kubernetes.io/enforce=privileged
#     kubectl apply -f kubernetes/log-saver/node.yaml
#
# 2. Use: show a node's backlog of unsaved logs, and read the saved lines of some pods. Each agent can
# read the logs of all nodes, including those of deleted pods.
#
#     kubectl exec daemonset/log-node -- /log-sidecar status
#     kubectl exec daemonset/log-node -- /log-sidecar cat --pod 'store-*' --message
#
# 3. Break: delete the agents. The new ones continue where the old ones have stopped.
#
#     kubectl delete pod -l app=log-node
#
# 4. Remove
#
#     kubectl delete -f kubernetes/log-saver/node.yaml
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: log-node
  labels: {app: log-node}
spec:
  selector:
    matchLabels: {app: log-node}
  template:
    metadata:
      labels: {app: log-node}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      # An agent also runs on nodes with a taint, such as those of the control plane.
      tolerations: [{operator: Exists}]
      securityContext:
        # Only root may read the log files of the kubelet.
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: log-sidecar
          image: log-sidecar:0.1.0
          env:
            - {name: LOG_SIDECAR_CONFIG, value: /etc/log-sidecar/log-sidecar.yml}
            - {name: LOG_SIDECAR_WATCH_INTERVAL, value: 1s}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          envFrom:
            - secretRef: {name: log-sidecar}
          ports:
            - {name: logs-probe, containerPort: 9641}
          readinessProbe:
            httpGet: {path: /readyz, port: logs-probe}
          livenessProbe:
            httpGet: {path: /livez, port: logs-probe}
            timeoutSeconds: 10
            failureThreshold: 6
          # With much less CPU, a full node delays the reading of files until rotation removes them.
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: pods, mountPath: /var/log/pods, readOnly: true}
            - {name: state, mountPath: /state}
            - {name: log-sidecar, mountPath: /etc/log-sidecar, readOnly: true}
      volumes:
        - name: pods
          hostPath: {path: /var/log/pods}
        - name: state
          hostPath: {path: /var/lib/log-sidecar, type: DirectoryOrCreate}
        - name: log-sidecar
          projected:
            sources:
              - configMap: {name: log-node}
              - secret: {name: log-sidecar}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: log-node
data:
  log-sidecar.yml: |
    logs: [{preset: kubernetes}]
    state: /state
    layout: lines
    store: {url: "s3://logs/nodes/test/{host}/{namespace}/{pod}/dt={date}", endpoint: "http://store:8333"}
