# Lets the Prometheus Operator scrape all containers of these images in the namespace. See docs/alerts.md for details.
#
#   components: [patterns/kubernetes/components/pod-monitor]
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [pod-monitor.yaml]
