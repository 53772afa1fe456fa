# Exposes these files to kubernetes/sharded-cache/, because kustomize reads only files below a kustomization.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
generatorOptions: {disableNameSuffixHash: true}
configMapGenerator:
  - {name: app, files: [app.py]}
