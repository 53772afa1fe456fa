# Lets KEDA poll the queue for the number of workers it needs. See kustomization.yaml for how to start it.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: worker
spec:
  scaleTargetRef: {name: worker}
  # The example submits texts from the directory of a worker, so one must run.
  minReplicaCount: 1
  maxReplicaCount: 10
  triggers:
    - type: metrics-api
      metadata:
        # `slots` is the value of --jobs in worker.yaml. For workers of a single stage, add its name: /scale/count
        # KEDA polls from its own namespace, so the URL includes the queue's namespace, which kustomization.yaml sets.
        url: http://workqueue-worker.default.svc:8650/scale?slots=1
        valueLocation: desired
        targetValue: "1"
        authMode: bearer
      authenticationRef: {name: workqueue}
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: workqueue
spec:
  secretTargetRef:
    - {parameter: token, name: workqueue-scaler, key: token}
