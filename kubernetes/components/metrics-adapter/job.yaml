# A patch for each labelled Job, whose last samples would otherwise never be scraped. 75 seconds exceed the usual scrape
# interval of one minute. kustomize ignores the kind and the name below.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      initContainers:
        - name: metrics-adapter
          env:
            - {name: METRICS_ADAPTER_AWAIT_SCRAPE, value: "true"}
            - {name: METRICS_ADAPTER_GRACE, value: 75s}
