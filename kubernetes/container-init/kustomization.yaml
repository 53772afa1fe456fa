# CONTAINER-INIT: three unmodified programs get the same management interface
#
# compose/container-init/README.md explains the example. In their pods, an init container copies
# container-init into a volume, and the main container starts its program with it. Prometheus shows
# the other way, a sidecar. Run the commands below in the root directory of this repository.
#
# 1. Start
#
# Build the image and load it into the cluster, here a kind cluster. See docs/kubernetes.md
# for other clusters. Skip these two commands if this file comes from a release.
#
#     cargo xtask images container-init
#     kind load docker-image container-init:0.1.0
#
# Start the containers:
#
#     kubectl apply -k kubernetes/container-init/
#
# 2. Use
#
# `kubectl port-forward` keeps running, so use another terminal for each. Prometheus is then at
# http://localhost:9090/graph.
#
#     kubectl port-forward deployment/prometheus 9090
#     kubectl port-forward deployment/web 8000 9671
#     curl -X POST http://localhost:8000/visit
#     curl http://localhost:9671/metrics
#     kubectl exec deployment/bank -- /init/container-init ctl threads --dump
#     kubectl exec deployment/prometheus -c container-init -- /container-init ctl threads
#
# 3. Break
#
# Pause Redis. During the pause, neither its pod nor the web service's pod is ready:
#
#     kubectl exec redis-0 -- /init/container-init ctl pause --for 30s
#     kubectl get pods
#
# Delete the pod of Redis. container-init saves the data, and restores it in the next pod:
#
#     kubectl delete pod redis-0
#     curl http://localhost:8000/
#
# 4. Remove
#
#     kubectl delete -k kubernetes/container-init/
#     kubectl delete persistentvolumeclaim state-redis-0
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - redis.yaml
  - web.yaml
  - bank.yaml
  - prometheus.yaml
  - ../../compose/container-init
components: [../components/container-init]
