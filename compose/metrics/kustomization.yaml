# Exposes these files to kubernetes/metrics/, because kustomize reads only files below a kustomization.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
generatorOptions: {disableNameSuffixHash: true}
configMapGenerator:
  - {name: shop, files: [Shop.java]}
  - {name: mailer, files: [mailer.py]}
  - {name: prometheus, files: [prometheus.yml]}
  - {name: metrics-adapter, files: [rules.yml, mapping.yml]}
