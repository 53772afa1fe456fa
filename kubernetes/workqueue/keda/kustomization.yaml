# Scales the workers by the number of waiting and running items. This needs KEDA (https://keda.sh) in the cluster.
#
# Start the recipe in the directory above first, and enter its namespace and its token below. Then:
#
#     kubectl apply -k kubernetes/workqueue/keda/
#
# A worker that is stopped returns its items to the queue. This does not count as an attempt.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: default
resources: [scaler.yaml]
generatorOptions: {disableNameSuffixHash: true}
secretGenerator:
  - name: workqueue-scaler
    literals: [token=this-is-for-trying-only]
replacements:
  - source: {kind: ScaledObject, fieldPath: metadata.namespace}
    targets:
      - select: {kind: ScaledObject}
        fieldPaths: [spec.triggers.0.metadata.url]
        options: {delimiter: ., index: 1}
