apiVersion: v2
name: container-patterns
description: Adds sidecars to the workloads of another chart. See docs/helm.md.
type: library
version: 0.1.0
