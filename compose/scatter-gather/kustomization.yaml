# Exposes these files to kubernetes/scatter-gather/, because kustomize reads only files below a kustomization.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
generatorOptions: {disableNameSuffixHash: true}
configMapGenerator:
  - {name: search, files: [search.py]}
  - {name: routes, files: [routes.yml]}
