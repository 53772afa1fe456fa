# LOG SAVER: archives the log files of a web server to object storage, each line exactly once
#
# compose/log-saver/README.md explains the example, and what your own application has to do. Run the
# commands below in the root directory of this repository.
#
# 1. Start
#
# Build the image and load it into the cluster, here a kind cluster. See docs/kubernetes.md
# for other clusters. Skip these two commands if this file comes from a release.
#
#     cargo xtask images log-sidecar
#     kind load docker-image log-sidecar:0.1.0
#
# Start the containers. For a store of your own, enter its URL in log-sidecar.yml and its credentials
# below, and leave out store.yaml. node.yaml adds an agent for the logs of all containers.
#
#     kubectl apply -k kubernetes/log-saver/
#
# 2. Use
#
# Show the backlog of unsaved logs, and read the saved lines. Each pod saves its own logs, and these
# commands query one of the pods:
#
#     kubectl exec deployment/web -c log-sidecar -- /log-sidecar status
#     kubectl exec deployment/web -c log-sidecar -- /log-sidecar cat --stream access
#
# 3. Break: delete the pods. Their last lines are saved before they terminate.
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
configMapGenerator:
  - {name: log-sidecar, files: [log-sidecar.yml]}
secretGenerator:
  # The credentials are in a file, because log-sidecar notices when a file is replaced.
  - name: log-sidecar
    options: {disableNameSuffixHash: true}
    literals:
      - AWS_SHARED_CREDENTIALS_FILE=/etc/log-sidecar/credentials
      - |
        credentials=[default]
        aws_access_key_id = any
        aws_secret_access_key = any
