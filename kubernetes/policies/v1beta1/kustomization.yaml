# The policies of ../v1, for Kubernetes 1.34 and 1.35. The API server needs these flags:
#
#   --feature-gates=MutatingAdmissionPolicy=true --runtime-config=admissionregistration.k8s.io/v1beta1=true
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../v1]
patches:
  - patch: |
      - {op: replace, path: /apiVersion, value: admissionregistration.k8s.io/v1beta1}
    target: {group: admissionregistration.k8s.io}
