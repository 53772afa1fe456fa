# LEADER ELECTION with a Lease object of Kubernetes
#
# The API server decides who leads, so any number of instances works, without volumes and secrets.
#
# 1. Start
#
# Build the image and load it into the cluster, as ../kustomization.yaml describes. Then run this
# command in the root directory of this repository:
#
#     kubectl apply -k kubernetes/leader-election/lease/
#
# 2. Use and break: as in ../kustomization.yaml. The Lease names the leader too:
#
#     kubectl get lease work
#
# 3. Remove
#
#     kubectl delete -k kubernetes/leader-election/lease/
#     kubectl delete lease work
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [app.yaml, rbac.yaml, ../store]
components:
  - ../../components/leader-elector
  - ../../components/leader-label
