# Exposes these files to kubernetes/redis-cluster/, because kustomize reads only files below a kustomization.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
generatorOptions: {disableNameSuffixHash: true}
configMapGenerator:
  - {name: redis-cluster, files: [cli.sh, node.sh, ready.sh]}
