resources: [writers.yaml]
