# The sidecar exits when its own grace period expires.
apiVersion: batch/v1
kind: Job
metadata:
  name: patient
  labels: {container-patterns/log-sidecar: enabled}
spec:
  template:
    spec:
      restartPolicy: Never
      initContainers: [{name: log-sidecar, args: [--grace=10s]}]
      securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: report
          image: cluster.local/tools:1
          command: [sh, -c, "echo 123456789 >/logs/report.log"]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: logs, mountPath: /logs}]
      volumes: [{name: logs, emptyDir: {}}]
---
# The kubelet kills the sidecar.
apiVersion: batch/v1
kind: Job
metadata:
  name: hasty
  labels: {container-patterns/log-sidecar: enabled}
spec:
  template:
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 5
      securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: report
          image: cluster.local/tools:1
          command: [sh, -c, "echo 123456789 >/logs/report.log"]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: logs, mountPath: /logs}]
      volumes: [{name: logs, emptyDir: {}}]
