# The store and the programs, which all three variants of the recipe use.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [store.yaml, ../../../compose/leader-election]
