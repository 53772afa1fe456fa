apiVersion: v2
name: blocks
description: Prints sidecars as values for a chart that you cannot edit. Use it with `helm template`; see docs/helm.md.
version: 0.1.0
dependencies:
  - {name: container-patterns, version: "*", repository: "file://../container-patterns"}
