# SCATTER/GATHER: sends one request to several servers, and merges their responses
#
# compose/scatter-gather/README.md explains the example, and what your own servers have to do. Each shard
# has a headless Service, and the pods behind it are the copies of the shard. Run the commands
# below in the root directory of this repository.
#
# 1. Start
#
# Build the image and load it into the cluster, here a kind cluster. See docs/kubernetes.md
# for other clusters. Skip these two commands if this file comes from a release.
#
#     cargo xtask images scatter-gather
#     kind load docker-image scatter-gather:0.1.0
#
# Start the containers:
#
#     kubectl apply -k kubernetes/scatter-gather/
#
# 2. Use
#
# The first command keeps running, so use another terminal for the second one:
#
#     kubectl port-forward service/scatter-gather 8080
#     curl -i 'http://localhost:8080/search?q=import'
#
# Open http://localhost:9662/mgmt/v1/page in a browser while this command is running. The web UI shows
# all shards and their latency:
#
#     kubectl port-forward deployment/scatter-gather 9662
#
# Have scatter-gather scale its own Deployment to three replicas:
#
#     kubectl exec deployment/scatter-gather -- /scatter-gather ctl replicate 3
#
# 3. Break: remove all copies of a shard. /search fails, and /half returns a partial result.
#
#     kubectl scale statefulset/shard-1 --replicas=0
#     curl -i 'http://localhost:8080/search?q=import'
#     curl -i 'http://localhost:8080/half?q=import'
#
# Start the copies again:
#
#     kubectl scale statefulset/shard-1 --replicas=2
#
# 4. Remove
#
#     kubectl delete -k kubernetes/scatter-gather/
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - search.yaml
  - replicate.yaml
  - ../bases/scatter-gather
  - ../../compose/scatter-gather
patches:
  # Only `ctl replicate` needs this patch and replicate.yaml.
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: scatter-gather}
      spec:
        template:
          spec:
            serviceAccountName: scatter-gather
            automountServiceAccountToken: true
            containers:
              - name: scatter-gather
                env:
                  - {name: SCATTER_GATHER_REPLICATE, value: "kubernetes:deployment/scatter-gather"}
