# A StatefulSet that may change its own size, with the permissions that docs/operate/reference.md names.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [adapter.yaml]
