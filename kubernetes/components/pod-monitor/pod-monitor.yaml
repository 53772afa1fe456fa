apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: container-patterns
spec:
  # A selector cannot match any one of several labels, so containers are selected by their ports.
  selector: {}
  podMetricsEndpoints:
    - relabelings:
        # The probe port of each image, and the port on which metrics-adapter exports the application's metrics.
        - action: keep
          sourceLabels: [__meta_kubernetes_pod_container_port_name, __meta_kubernetes_pod_container_port_number]
          regex: (.+-)?probe;96[1-7]1|adapter-metrics;.+
        # The alerts distinguish groups by `job`. Of the following four sources, the last one that a pod has wins.
        - sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: job
        - sourceLabels: [__meta_kubernetes_pod_controller_name]
          regex: (.+)
          targetLabel: job
        # The name of a Deployment is that of its ReplicaSet without the hash, which changes in a rollout.
        - sourceLabels: [__meta_kubernetes_pod_controller_name, __meta_kubernetes_pod_label_pod_template_hash]
          regex: (.+)-[^-]+;.+
          targetLabel: job
        - sourceLabels: [__meta_kubernetes_pod_label_container_patterns_group]
          regex: (.+)
          targetLabel: job
