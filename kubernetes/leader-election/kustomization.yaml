# LEADER ELECTION: one of three instances works, and another takes over when it fails
#
# compose/leader-election/README.md explains the example, and what your own application has to do. Here
# the sidecars form a Raft group. The directory lease/ uses a Lease object of Kubernetes instead, and
# two-replicas/ is a Raft group for two instances. Run the commands below in the root directory of this
# repository.
#
# 1. Start
#
# Build the image and load it into the cluster, here a kind cluster. See docs/kubernetes.md
# for other clusters. Skip these two commands if this file comes from a release.
#
#     cargo xtask images leader-elector
#     kind load docker-image leader-elector:0.1.0
#
# Start the containers:
#
#     kubectl apply -k kubernetes/leader-election/
#
# 2. Use
#
# The store lists the instances that have written to it. The last one is the leader. The first
# command keeps running, so use another terminal for the next ones:
#
#     kubectl port-forward deployment/store 8001:8000
#     curl http://localhost:8001/leaders
#
# Other pods reach the leader at leader:8000. This command shows which pod that is:
#
#     kubectl get pods -l container-patterns/leader
#
# 3. Break
#
# Delete the pod of the leader, here app-0. Within a few seconds another instance leads:
#
#     kubectl delete pod app-0
#     curl http://localhost:8001/leaders
#
# 4. Remove
#
#     kubectl delete -k kubernetes/leader-election/
#     kubectl delete pvc -l app=app
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [app.yaml, rbac.yaml, store]
components:
  - ../components/leader-elector-raft
  # Only the Service `leader` needs this component, and with it the API server.
  - ../components/leader-label
configMapGenerator:
  - {name: leader-elector, files: [leader-elector.yml]}
secretGenerator:
  # This secret is public. In production, generate one with `openssl rand -hex 32`.
  - name: leader-elector
    literals: [peer-secret=not-a-secret-but-an-example-of-one]
    # With a fixed name, the running members reload a rotated secret.
    options: {disableNameSuffixHash: true}
