# Adds a sidecar to each new pod with the label `container-patterns/IMAGE: enabled`. See docs/helm.md for details.
# For Kubernetes 1.36 or later.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [ambassador-proxy.yaml, container-init.yaml, leader-elector.yaml, log-sidecar.yaml, metrics-adapter.yaml]
