# LEADER ELECTION with two instances and a witness
#
# A leader needs a majority of the group. A group of two loses its majority when one member fails,
# so a third member, the witness, votes as well. The witness has no application and never leads. Run
# it where neither instance runs: in another zone, if there is one.
#
# 1. Start
#
# Build the image and load it into the cluster, as ../kustomization.yaml describes. Then run this
# command in the root directory of this repository:
#
#     kubectl apply -k kubernetes/leader-election/two-replicas/
#
# 2. Use and break: as in ../kustomization.yaml, but without the Service `leader`.
#
# 3. Remove
#
#     kubectl delete -k kubernetes/leader-election/two-replicas/
#     kubectl delete pvc -l 'app in (app, witness)'
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [app.yaml, witness.yaml, ../store]
components: [../../components/leader-elector-raft]
configMapGenerator:
  - {name: leader-elector, files: [leader-elector.yml]}
secretGenerator:
  # This secret is public. In production, generate one with `openssl rand -hex 32`.
  - name: leader-elector
    literals: [peer-secret=not-a-secret-but-an-example-of-one]
    # With a fixed name, the running members reload a rotated secret.
    options: {disableNameSuffixHash: true}
