# Scales the workers by the number of waiting and running items, with `workqueue-worker scale`.
#
# Start the recipe in the directory above first. Then:
#
#     kubectl apply -k kubernetes/workqueue/scale/
#
# A worker that is stopped returns its items to the queue. This does not count as an attempt.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [scaler.yaml, rights.yaml]
