# `cargo xtask docs` generates this file from kubernetes/components/log-sidecar/.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: container-patterns-log-sidecar
spec:
  matchConstraints:
    objectSelector:
      matchLabels: {container-patterns/log-sidecar: enabled}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  matchConditions:
    - name: lacks-sidecar
      expression: >-
        !(object.spec.containers + object.spec.?initContainers.orValue([])).exists(it, it.name == "log-sidecar")
  failurePolicy: Fail
  reinvocationPolicy: Never
  variables:
    - name: config
      expression: >-
        object.metadata.?annotations[?"container-patterns/log-sidecar-config"].orValue("log-sidecar")
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: |-
          (!has(object.spec.initContainers) ?
            [JSONPatch{op: "add", path: "/spec/initContainers", value: []}] : []) +
          (!has(object.spec.volumes) ?
            [JSONPatch{op: "add", path: "/spec/volumes", value: []}] : []) +
          [JSONPatch{op: "add", path: "/spec/initContainers/0", value: {
            "name": dyn("log-sidecar"),
            "env": dyn([
              dyn({
                "name": dyn("POD_NAMESPACE"),
                "valueFrom": dyn({"fieldRef": {"fieldPath": "metadata.namespace"}})
              }),
              dyn({
                "name": dyn("POD_NAME"),
                "valueFrom": dyn({"fieldRef": {"fieldPath": "metadata.name"}})
              }),
              dyn({
                "name": dyn("NODE_NAME"),
                "valueFrom": dyn({"fieldRef": {"fieldPath": "spec.nodeName"}})
              }),
              dyn({"name": "LOG_SIDECAR_STATE_DIR", "value": "/var/lib/log-sidecar/journal"}),
              dyn({"name": "LOG_SIDECAR_CONFIG", "value": "/etc/log-sidecar/log-sidecar.yml"}),
              dyn({"name": "LOG_SIDECAR_WATCH_INTERVAL", "value": "1s"}),
              dyn({"name": "LOG_SIDECAR_PRE_DRAIN", "value": "0s"})
            ]),
            "envFrom": dyn([{"secretRef": {"name": dyn(variables.config), "optional": dyn(true)}}]),
            "image": dyn("log-sidecar:0.1.0"),
            "livenessProbe": dyn({
              "failureThreshold": dyn(6),
              "httpGet": dyn({"path": "/livez", "port": "logs-probe"}),
              "timeoutSeconds": dyn(10)
            }),
            "ports": dyn([{"name": dyn("logs-probe"), "containerPort": dyn(9641)}]),
            "readinessProbe": dyn({
              "httpGet": dyn({"path": "/livez", "port": "logs-probe"}),
              "periodSeconds": dyn(5)
            }),
            "resources": dyn({
              "limits": dyn({"memory": "256Mi"}),
              "requests": dyn({"cpu": "50m", "memory": "32Mi"})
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
              "httpGet": dyn({"path": "/livez", "port": "logs-probe"}),
              "periodSeconds": dyn(1)
            }),
            "terminationMessagePolicy": dyn("FallbackToLogsOnError"),
            "volumeMounts": dyn([
              dyn({
                "name": dyn("log-sidecar"),
                "mountPath": dyn("/etc/log-sidecar"),
                "readOnly": dyn(true)
              }),
              dyn({"name": "log-sidecar-state", "mountPath": "/var/lib/log-sidecar"})
            ])
          }}] +
          [JSONPatch{op: "add", path: "/spec/volumes/-", value: {
            "name": dyn("log-sidecar"),
            "projected": dyn({
              "sources": [
                dyn({"configMap": {"name": variables.config}}),
                dyn({"secret": {"name": dyn(variables.config), "optional": dyn(true)}})
              ]
            })
          }}] +
          [JSONPatch{op: "add", path: "/spec/volumes/-", value: {"name": dyn("log-sidecar-state"), "emptyDir": dyn({})}}] +
          (object.spec.containers[0].?securityContext.?runAsUser.hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/securityContext/runAsUser", value: object.spec.containers[0].?securityContext.?runAsUser.value()}] : []) +
          (object.spec.containers[0].?securityContext.?runAsGroup.hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/securityContext/runAsGroup", value: object.spec.containers[0].?securityContext.?runAsGroup.value()}] : []) +
          (object.spec.containers[0].?securityContext.?runAsNonRoot.hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/securityContext/runAsNonRoot", value: object.spec.containers[0].?securityContext.?runAsNonRoot.value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/log-sidecar-cpu-limit"].hasValue() && isQuantity(object.metadata.?annotations[?"container-patterns/log-sidecar-cpu-limit"].value()) && quantity(object.metadata.?annotations[?"container-patterns/log-sidecar-cpu-limit"].value()).isLessThan(quantity("50m")) ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/cpu", value: object.metadata.?annotations[?"container-patterns/log-sidecar-cpu-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/log-sidecar-cpu-request"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/cpu", value: object.metadata.?annotations[?"container-patterns/log-sidecar-cpu-request"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/log-sidecar-cpu-limit"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/limits/cpu", value: object.metadata.?annotations[?"container-patterns/log-sidecar-cpu-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/log-sidecar-memory-limit"].hasValue() && isQuantity(object.metadata.?annotations[?"container-patterns/log-sidecar-memory-limit"].value()) && quantity(object.metadata.?annotations[?"container-patterns/log-sidecar-memory-limit"].value()).isLessThan(quantity("32Mi")) ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/memory", value: object.metadata.?annotations[?"container-patterns/log-sidecar-memory-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/log-sidecar-memory-request"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/memory", value: object.metadata.?annotations[?"container-patterns/log-sidecar-memory-request"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/log-sidecar-memory-limit"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/limits/memory", value: object.metadata.?annotations[?"container-patterns/log-sidecar-memory-limit"].value()}] : []) +
          object.spec.containers[0].?volumeMounts.orValue([])
            .filter(it, !has(it.subPath) && !has(it.subPathExpr) && !it.?readOnly.orValue(false))
            .map(it, JSONPatch{op: "add", path: "/spec/initContainers/0/volumeMounts/-", value: {"name": it.name, "mountPath": it.mountPath}}) +
          ("job-name" in object.metadata.labels && object.spec.?terminationGracePeriodSeconds.orValue(30) == 30 ?
            [JSONPatch{op: "add", path: "/spec/terminationGracePeriodSeconds", value: 300}] : [])
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: container-patterns-log-sidecar
spec:
  policyName: container-patterns-log-sidecar
