# A patch for each labelled workload. kustomize ignores the kind and the name below.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      volumes:
        # Only the sidecar mounts this volume, which works with `automountServiceAccountToken: false` too.
        - name: leader-elector-token
          secret: null
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
