# `cargo xtask docs` generates this file from kubernetes/components/container-init/.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: container-patterns-container-init
spec:
  matchConstraints:
    objectSelector:
      matchLabels: {container-patterns/container-init: enabled}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  matchConditions:
    - name: lacks-sidecar
      expression: >-
        !(object.spec.containers + object.spec.?initContainers.orValue([])).exists(it, it.name == "container-init")
  failurePolicy: Fail
  reinvocationPolicy: Never
  variables:
    - name: config
      expression: >-
        object.metadata.?annotations[?"container-patterns/container-init-config"].orValue("container-init")
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: |-
          (!has(object.spec.initContainers) ?
            [JSONPatch{op: "add", path: "/spec/initContainers", value: []}] : []) +
          (!has(object.spec.volumes) ?
            [JSONPatch{op: "add", path: "/spec/volumes", value: []}] : []) +
          [JSONPatch{op: "add", path: "/spec/initContainers/0", value: {
            "name": dyn("container-init"),
            "args": dyn(["sidecar"]),
            "env": dyn([
              dyn({
                "name": "CONTAINER_INIT_CONFIG",
                "value": "/etc/container-init/container-init.yml"
              }),
              dyn({"name": "CONTAINER_INIT_WATCH_INTERVAL", "value": "1s"}),
              dyn({"name": "CONTAINER_INIT_PRE_DRAIN", "value": "0s"})
            ]),
            "image": dyn("container-init:0.1.0"),
            "livenessProbe": dyn({
              "failureThreshold": dyn(6),
              "httpGet": dyn({"path": "/livez", "port": "init-probe"}),
              "timeoutSeconds": dyn(10)
            }),
            "ports": dyn([{"name": dyn("init-probe"), "containerPort": dyn(9671)}]),
            "readinessProbe": dyn({
              "httpGet": dyn({"path": "/pod-readyz", "port": "init-probe"}),
              "periodSeconds": dyn(5)
            }),
            "resources": dyn({
              "limits": dyn({"memory": "64Mi"}),
              "requests": dyn({"cpu": "10m", "memory": "16Mi"})
            }),
            "restartPolicy": dyn("Always"),
            "securityContext": dyn({
              "allowPrivilegeEscalation": dyn(false),
              "capabilities": dyn({"drop": ["ALL"]}),
              "readOnlyRootFilesystem": dyn(true),
              "seccompProfile": dyn({"type": "RuntimeDefault"})
            }),
            "startupProbe": dyn({
              "failureThreshold": dyn(120),
              "httpGet": dyn({"path": "/startupz", "port": "init-probe"}),
              "periodSeconds": dyn(1)
            }),
            "terminationMessagePolicy": dyn("FallbackToLogsOnError"),
            "volumeMounts": dyn([
              {
                "name": dyn("container-init"),
                "mountPath": dyn("/etc/container-init"),
                "readOnly": dyn(true)
              }
            ])
          }}] +
          [JSONPatch{op: "add", path: "/spec/volumes/-", value: {
            "name": dyn("container-init"),
            "projected": dyn({
              "sources": [
                dyn({
                  "downwardAPI": {
                    "items": [
                      {
                        "fieldRef": dyn({"fieldPath": "metadata.annotations['container-patterns/empty']"}),
                        "path": dyn("container-init.yml")
                      }
                    ]
                  }
                }),
                dyn({"configMap": {"name": dyn(variables.config), "optional": dyn(true)}}),
                dyn({"secret": {"name": dyn(variables.config), "optional": dyn(true)}})
              ]
            })
          }}] +
          [JSONPatch{op: "add", path: "/spec/shareProcessNamespace", value: true}] +
          (object.spec.containers[0].?securityContext.?runAsUser.hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/securityContext/runAsUser", value: object.spec.containers[0].?securityContext.?runAsUser.value()}] : []) +
          (object.spec.containers[0].?securityContext.?runAsGroup.hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/securityContext/runAsGroup", value: object.spec.containers[0].?securityContext.?runAsGroup.value()}] : []) +
          (object.spec.containers[0].?securityContext.?runAsNonRoot.hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/securityContext/runAsNonRoot", value: object.spec.containers[0].?securityContext.?runAsNonRoot.value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/container-init-cpu-limit"].hasValue() && isQuantity(object.metadata.?annotations[?"container-patterns/container-init-cpu-limit"].value()) && quantity(object.metadata.?annotations[?"container-patterns/container-init-cpu-limit"].value()).isLessThan(quantity("10m")) ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/cpu", value: object.metadata.?annotations[?"container-patterns/container-init-cpu-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/container-init-cpu-request"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/cpu", value: object.metadata.?annotations[?"container-patterns/container-init-cpu-request"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/container-init-cpu-limit"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/limits/cpu", value: object.metadata.?annotations[?"container-patterns/container-init-cpu-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/container-init-memory-limit"].hasValue() && isQuantity(object.metadata.?annotations[?"container-patterns/container-init-memory-limit"].value()) && quantity(object.metadata.?annotations[?"container-patterns/container-init-memory-limit"].value()).isLessThan(quantity("16Mi")) ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/memory", value: object.metadata.?annotations[?"container-patterns/container-init-memory-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/container-init-memory-request"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/memory", value: object.metadata.?annotations[?"container-patterns/container-init-memory-request"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/container-init-memory-limit"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/limits/memory", value: object.metadata.?annotations[?"container-patterns/container-init-memory-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/process"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/args/-", value: "--process=" + object.metadata.?annotations[?"container-patterns/process"].value()}] : [])
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: container-patterns-container-init
spec:
  policyName: container-patterns-container-init
