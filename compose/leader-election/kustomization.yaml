# Exposes these files to kubernetes/leader-election/, because kustomize reads only files below a kustomization.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
generatorOptions: {disableNameSuffixHash: true}
configMapGenerator:
  - {name: app, files: [app.py]}
  - {name: store, files: [store.py]}
