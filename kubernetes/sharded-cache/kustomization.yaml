# SHARDED CACHE: an application uses one memcached and one Redis, each sharded over three servers
#
# compose/sharded-cache/README.md explains the example, and what your own application has to do. Run the
# commands below in the root directory of this repository.
#
# 1. Start
#
# Build the image and load it into the cluster, here a kind cluster. See docs/kubernetes.md
# for other clusters. Skip these two commands if this file comes from a release.
#
#     cargo xtask images ambassador-proxy
#     kind load docker-image ambassador-proxy:0.1.0
#
# Start the containers:
#
#     kubectl apply -k kubernetes/sharded-cache/
#
# 2. Use
#
# The first command keeps running, so use another terminal for the next ones:
#
#     kubectl port-forward deployment/app 8000
#     curl -X POST 'http://localhost:8000/fill/cache?count=300'
#     curl 'http://localhost:8000/read/cache?count=300'
#
# 3. Break: delete a memcached server. Some keys are missing until they are written again.
#
#     kubectl delete pod memcached-1
#     curl 'http://localhost:8000/read/cache?count=300'
#
# 4. Remove
#
#     kubectl delete -k kubernetes/sharded-cache/
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - app.yaml
  - ambassador-proxy.yaml
  - memcached.yaml
  - redis.yaml
  - ../../compose/sharded-cache
components: [../components/ambassador-proxy]
