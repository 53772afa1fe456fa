# REDIS CLUSTER WITH TLS: an application uses a six-node cluster as if it were a single Redis
#
# compose/redis-cluster/README.md explains the example, and what your own application has to do. Run the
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
# Generate the certificates (needs OpenSSL 3), and start the containers:
#
#     sh kubernetes/redis-cluster/secrets.sh
#     kubectl apply -k kubernetes/redis-cluster/
#     kubectl rollout status statefulset/redis
#
# 2. Use
#
# The first command keeps running, so use another terminal for the next ones:
#
#     kubectl port-forward deployment/app 8000
#     curl -X POST 'http://localhost:8000/fill/db?count=300'
#     curl 'http://localhost:8000/read/db?count=300'
#
# 3. Break: delete a primary. After a few seconds, all keys can be read again.
#
#     kubectl delete pod redis-0
#     curl 'http://localhost:8000/read/db?count=300'
#
# 4. Remove
#
#     kubectl delete -k kubernetes/redis-cluster/
#     kubectl delete secret ambassador-proxy redis-tls
#     kubectl delete persistentvolumeclaim -l app=redis
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - app.yaml
  - ambassador-proxy.yaml
  - redis.yaml
  - ../../compose/redis-cluster
  # The application of the recipe sharded-cache, without any change.
  - ../../compose/sharded-cache
components: [../components/ambassador-proxy]
