sidecars: {}
# The other chart's pod, as far as the sidecars depend on it: its ServiceAccount, and its container's user, mounts and command.
pod:
  # leader-elector refuses `default`.
  serviceAccountName: default
  containers:
    - name: app
