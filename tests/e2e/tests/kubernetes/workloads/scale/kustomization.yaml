# A queue whose items never end, workers, and the scaler of the recipe.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - worker.yaml
  - ../../../../../../kubernetes/bases/workqueue-worker
  - ../../../../../../kubernetes/workqueue/scale
configMapGenerator:
  - name: pipeline
    literals: ['pipeline.yml={pipeline: naps, stages: {nap: {run: [sleep, "3600"]}}}']
secretGenerator:
  - name: workqueue
    literals: [tokens=admin token-of-the-queue-in-a-test]
patches:
  - target: {kind: Deployment, name: scaler}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --down-after=5s}
