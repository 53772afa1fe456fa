# Exposes these files to kubernetes/container-init/, because kustomize reads only files below a kustomization.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
generatorOptions: {disableNameSuffixHash: true}
configMapGenerator:
  - {name: web, files: [web.py]}
  - {name: bank, files: [Bank.java]}
  - {name: prometheus, files: [prometheus.yml]}
