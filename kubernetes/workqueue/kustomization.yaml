# WORK QUEUE: runs a program that turns one file into another as a stage of a queue
#
# compose/workqueue/README.md explains the example, and what your own program has to do. Run the commands
# below in the root directory of this repository.
#
# 1. Start
#
# Build the image and load it into the cluster, here a kind cluster. See docs/kubernetes.md
# for other clusters. Skip these two commands if this file comes from a release.
#
#     cargo xtask images workqueue-worker
#     kind load docker-image workqueue-worker:0.1.0
#
# Start the containers. The directories scale/ and keda/ each add a way to start and stop workers,
# and shim/ hides the token from the commands.
#
#     kubectl apply -k kubernetes/workqueue/
#
# 2. Use
#
# Write texts to the directory /tmp of a worker, submit them, and show the counts of all words. Each
# worker has its own directory, so all commands must use the same pod:
#
#     POD=$(kubectl get pod -l app=worker -o name | head -n 1)
#     kubectl exec "$POD" -c worker -- python3 /app/words.py texts /tmp/texts 24
#     kubectl exec "$POD" -c worker -- /tools/workqueue-worker submit --wait --run all /tmp/texts
#     kubectl exec "$POD" -c worker -- /tools/workqueue-worker logs --json 'all>total'
#
# Open http://localhost:8650 in a browser while the second command is running. The web UI shows the
# stages. It prompts for the access token, which the first command prints after the word `admin`:
#
#     kubectl get secret workqueue -o jsonpath='{.data.tokens}' | base64 -d
#     kubectl port-forward statefulset/workqueue-worker 8650
#
# 3. Break: delete the workers or the queue while texts are being counted. Nothing is lost.
#
#     kubectl delete pod -l app=worker
#     kubectl delete pod workqueue-worker-0
#
# 4. Remove
#
#     kubectl delete -k kubernetes/workqueue/
#     kubectl delete pvc state-workqueue-worker-0
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - pipeline.yaml
  - worker.yaml
  - ../bases/workqueue-worker
  - ../../compose/workqueue
generatorOptions: {disableNameSuffixHash: true}
secretGenerator:
  # These tokens are public. In production, generate each with `openssl rand -hex 16`.
  - name: workqueue
    literals:
      - |-
        tokens=admin this-is-for-trying-only
        work this-is-for-trying-workers
      - work-token=work this-is-for-trying-workers
patches:
  # The example's program. Your own is part of your image.
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: worker}
      spec:
        template:
          spec:
            containers:
              - name: worker
                volumeMounts: [{name: words, mountPath: /app, readOnly: true}]
            volumes: [{name: words, configMap: {name: words}}]
