name: Something is wrong
description: A wrong result, a crash, or a message that does not help
body:
  - type: dropdown
    attributes:
      label: Image
      options: [ambassador-proxy, container-init, leader-elector, log-sidecar, metrics-adapter, scatter-gather, workqueue-worker]
    validations:
      required: true
  - type: textarea
    attributes:
      label: What did you do?
      description: The command, the configuration file without secrets, and what the application did
    validations:
      required: true
  - type: textarea
    attributes:
      label: What happened, and what did you expect?
      description: With the lines of the log. If the image replaces a tool that does it right, name its version
    validations:
      required: true
  - type: input
    attributes:
      label: Version
      description: What `--version` prints
    validations:
      required: true
