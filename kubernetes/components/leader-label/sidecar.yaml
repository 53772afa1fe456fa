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
          env:
            - {name: LEADER_ELECTOR_LEADER_LABEL, value: container-patterns/leader}
