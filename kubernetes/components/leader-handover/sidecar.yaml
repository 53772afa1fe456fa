# A patch for each labelled workload. kustomize ignores the kind and the name below.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      initContainers:
        - name: leader-elector
          # The hook runs when the pod is deleted. SIGTERM comes only after the application has exited.
          lifecycle:
            preStop:
              exec: {command: [/leader-elector, ctl, pause, --for=10m]}
