# LOG SAVER: the log files of a web server are saved in object storage, every line once
#
# compose/log-saver/README.md explains the example, and what your own application has to do. Type the
# commands below in the root directory of this repository.
#
# 1. Start
#
# Build the image and load it into the cluster, here one that kind runs. docs/kubernetes.md says
# what other clusters need. Leave these two commands out if this file comes from a release.
#
#     cargo xtask images log-sidecar
#     kind load docker-image log-sidecar:0.1.0
#
# Start the containers. For a store of your own, enter its URL in web.yaml and its credentials
# below, and leave out store.yaml. node.yaml adds an agent for the logs of all containers.
#
#     kubectl apply -k kubernetes/log-saver/
#
# 2. Use
#
# See how much of the logs is not saved yet, and read the lines that are. Each pod saves its own
# logs, and these commands ask one of the pods:
#
#     kubectl exec deployment/web -c log-sidecar -- /log-sidecar status
#     kubectl exec deployment/web -c log-sidecar -- /log-sidecar cat --stream access
#
# 3. Break: delete the pods. Their last lines are saved before they end.
#
#     kubectl delete pod -l app=web
#
# 4. Remove
#
#     kubectl delete -k kubernetes/log-saver/
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [web.yaml, store.yaml]
components: [../components/log-sidecar]
generatorOptions: {disableNameSuffixHash: true}
secretGenerator:
  # The credentials are in a file, because log-sidecar notices when a file is replaced.
  - name: log-sidecar
    literals:
      - AWS_SHARED_CREDENTIALS_FILE=/etc/log-sidecar/credentials
      - |
        credentials=[default]
        aws_access_key_id = any
        aws_secret_access_key = any
