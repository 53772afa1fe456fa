# Two Jobs whose object store refuses connections.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [jobs.yaml]
components: [../../../../../../kubernetes/components/log-sidecar]
configMapGenerator:
  - name: log-sidecar
    literals:
      - 'log-sidecar.yml={logs: [{stream: report, path: /logs/*.log}], store: {url: "s3://logs/{pod}", endpoint: "http://127.0.0.1:1"}}'
secretGenerator:
  - name: log-sidecar
    literals: [AWS_ACCESS_KEY_ID=test, AWS_SECRET_ACCESS_KEY=test]
