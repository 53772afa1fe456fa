# The queue with a volume, behind the Service workqueue-worker:8650. See docs/kubernetes.md for details.
#
#   resources: [patterns/kubernetes/bases/workqueue-worker]
#   generatorOptions: {disableNameSuffixHash: true}
#   configMapGenerator:
#     - {name: pipeline, files: [pipeline.yml]}
#   secretGenerator:
#     - {name: workqueue, files: [tokens, work-token]}
#
# kubernetes/workqueue/worker.yaml shows the pods of the workers. They get only work-token, which repeats the line
# `work TOKEN` of tokens.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [workqueue-worker.yaml]
