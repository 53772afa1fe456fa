# Adds metrics-adapter to each workload with the label `container-patterns/metrics-adapter: enabled`.
# docs/kubernetes.md says more.
#
#   components: [patterns/kubernetes/components/metrics-adapter]
#
# The adapter receives statsd at localhost:8125 and localhost:9125, and Prometheus reads port 9102 of the pod.
# For other inputs, put the file metrics-adapter.yml into a ConfigMap named metrics-adapter.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job
      labelSelector: container-patterns/metrics-adapter=enabled
