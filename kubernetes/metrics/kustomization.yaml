# METRICS: Prometheus scrapes applications that have no Prometheus support
#
# compose/metrics/README.md explains the example, and what your own application has to do. Run the
# commands below in the root directory of this repository.
#
# 1. Start
#
# Build the image and load it into the cluster, here a kind cluster. See docs/kubernetes.md
# for other clusters. Skip these two commands if this file comes from a release.
#
#     cargo xtask images metrics-adapter
#     kind load docker-image metrics-adapter:0.1.0
#
# Start the containers:
#
#     kubectl apply -k kubernetes/metrics/
#
# 2. Use
#
# Open http://localhost:9090/graph in a browser while this command is running:
#
#     kubectl port-forward deployment/prometheus 9090
#
# See the metrics of the shop as Prometheus scrapes them. The first command keeps running, so use
# another terminal for the second one:
#
#     kubectl port-forward deployment/shop 8000 9102
#     curl http://localhost:9102/metrics
#
# 3. Break: crash the JVM while `kubectl port-forward` is running. Kubernetes starts another one.
#
#     curl -X POST http://localhost:8000/crash
#
# 4. Remove
#
#     kubectl delete -k kubernetes/metrics/
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - shop.yaml
  - mailer.yaml
  - prometheus.yaml
  - ../../compose/metrics
components: [../components/metrics-adapter]
# Each adapter gets the command line of the exporter that it replaces. The limits are variables,
# because these command lines have no flags for them.
patches:
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: shop}
      spec:
        template:
          spec:
            initContainers:
              - name: metrics-adapter
                args: [jmx_exporter, "9102", /etc/metrics-adapter/rules.yml]
                env:
                  - {name: METRICS_ADAPTER_SERIES_MAX, value: "5000"}
                  - {name: METRICS_ADAPTER_FAMILY_SERIES_MAX, value: "1000"}
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: mailer}
      spec:
        template:
          spec:
            initContainers:
              - name: metrics-adapter
                args:
                  - statsd_exporter
                  - --statsd.mapping-config=/etc/metrics-adapter/mapping.yml
                  # The kernel may grant less: see the setting net.core.rmem_max of the node.
                  - --statsd.read-buffer=4194304
                env:
                  - {name: METRICS_ADAPTER_SERIES_MAX, value: "5000"}
                  - {name: METRICS_ADAPTER_FAMILY_SERIES_MAX, value: "1000"}
