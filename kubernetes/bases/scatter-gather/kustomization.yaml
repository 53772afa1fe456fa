# Two copies of scatter-gather behind the Service scatter-gather:8080. See docs/kubernetes.md for details.
#
#   resources: [patterns/kubernetes/bases/scatter-gather]
#   configMapGenerator:
#     - {name: routes, files: [routes.yml]}
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [scatter-gather.yaml]
