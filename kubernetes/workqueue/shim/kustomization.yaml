# Replaces the workers with ones whose commands cannot read the token.
#
# Start the recipe in the directory above first. Then:
#
#     kubectl apply -k kubernetes/workqueue/shim/
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [worker.yaml]
patches:
  # The example's program. Your own is part of your image.
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: worker}
      spec:
        template:
          spec:
            containers:
              - name: worker
                volumeMounts: [{name: words, mountPath: /app, readOnly: true}]
            volumes: [{name: words, configMap: {name: words}}]
