# Gives each Job and each open CronJob the annotation `container-patterns/job-grace`. It has the pod's grace period, or
# reads `null` if the pod names none. The component that includes this one removes the annotation.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: mark.yaml
    target: {group: batch, kind: Job}
  - path: mark.yaml
    target: {annotationSelector: container-patterns/cronjob=open}
