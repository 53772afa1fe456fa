# The surroundings of the application. shop.rs adds the workload, the components and their configuration.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [database.yaml, services.yaml]
configMapGenerator:
  - {name: shop, files: [shop.sh]}
