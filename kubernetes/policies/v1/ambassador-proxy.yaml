# `cargo xtask docs` generates this file from kubernetes/components/ambassador-proxy/.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: container-patterns-ambassador-proxy
spec:
  matchConstraints:
    objectSelector:
      matchLabels: {container-patterns/ambassador-proxy: enabled}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  matchConditions:
    - name: lacks-sidecar
      expression: >-
        !(object.spec.containers + object.spec.?initContainers.orValue([])).exists(it, it.name == "ambassador-proxy")
  failurePolicy: Fail
  reinvocationPolicy: Never
  variables:
    - name: config
      expression: >-
        object.metadata.?annotations[?"container-patterns/ambassador-proxy-config"].orValue("ambassador-proxy")
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: |-
          (!has(object.spec.initContainers) ?
            [JSONPatch{op: "add", path: "/spec/initContainers", value: []}] : []) +
          (!has(object.spec.volumes) ?
            [JSONPatch{op: "add", path: "/spec/volumes", value: []}] : []) +
          [JSONPatch{op: "add", path: "/spec/initContainers/0", value: {
            "name": dyn("ambassador-proxy"),
            "env": dyn([
              dyn({
                "name": "AMBASSADOR_PROXY_CONFIG",
                "value": "/etc/ambassador-proxy/nutcracker.yml"
              }),
              dyn({"name": "AMBASSADOR_PROXY_WATCH_INTERVAL", "value": "1s"}),
              dyn({"name": "AMBASSADOR_PROXY_PRE_DRAIN", "value": "0s"})
            ]),
            "image": dyn("ambassador-proxy:0.1.0"),
            "livenessProbe": dyn({
              "failureThreshold": dyn(6),
              "httpGet": dyn({"path": "/livez", "port": "proxy-probe"}),
              "timeoutSeconds": dyn(10)
            }),
            "ports": dyn([
              dyn({"name": dyn("proxy-probe"), "containerPort": dyn(9621)}),
              dyn({"name": dyn("proxy-stats"), "containerPort": dyn(22222)})
            ]),
            "readinessProbe": dyn({
              "httpGet": dyn({"path": "/readyz", "port": "proxy-probe"}),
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
              "runAsGroup": dyn(65532),
              "runAsNonRoot": dyn(true),
              "runAsUser": dyn(65532),
              "seccompProfile": dyn({"type": "RuntimeDefault"})
            }),
            "startupProbe": dyn({
              "failureThreshold": dyn(120),
              "httpGet": dyn({"path": "/startupz", "port": "proxy-probe"}),
              "periodSeconds": dyn(1)
            }),
            "terminationMessagePolicy": dyn("FallbackToLogsOnError"),
            "volumeMounts": dyn([
              {
                "name": dyn("ambassador-proxy"),
                "mountPath": dyn("/etc/ambassador-proxy"),
                "readOnly": dyn(true)
              }
            ])
          }}] +
          [JSONPatch{op: "add", path: "/spec/volumes/-", value: {
            "name": dyn("ambassador-proxy"),
            "projected": dyn({
              "sources": [
                dyn({"configMap": {"name": variables.config}}),
                dyn({"secret": {"name": dyn(variables.config), "optional": dyn(true)}})
              ]
            })
          }}] +
          (object.metadata.?annotations[?"container-patterns/ambassador-proxy-cpu-limit"].hasValue() && isQuantity(object.metadata.?annotations[?"container-patterns/ambassador-proxy-cpu-limit"].value()) && quantity(object.metadata.?annotations[?"container-patterns/ambassador-proxy-cpu-limit"].value()).isLessThan(quantity("50m")) ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/cpu", value: object.metadata.?annotations[?"container-patterns/ambassador-proxy-cpu-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/ambassador-proxy-cpu-request"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/cpu", value: object.metadata.?annotations[?"container-patterns/ambassador-proxy-cpu-request"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/ambassador-proxy-cpu-limit"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/limits/cpu", value: object.metadata.?annotations[?"container-patterns/ambassador-proxy-cpu-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/ambassador-proxy-memory-limit"].hasValue() && isQuantity(object.metadata.?annotations[?"container-patterns/ambassador-proxy-memory-limit"].value()) && quantity(object.metadata.?annotations[?"container-patterns/ambassador-proxy-memory-limit"].value()).isLessThan(quantity("32Mi")) ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/memory", value: object.metadata.?annotations[?"container-patterns/ambassador-proxy-memory-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/ambassador-proxy-memory-request"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/memory", value: object.metadata.?annotations[?"container-patterns/ambassador-proxy-memory-request"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/ambassador-proxy-memory-limit"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/limits/memory", value: object.metadata.?annotations[?"container-patterns/ambassador-proxy-memory-limit"].value()}] : [])
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: container-patterns-ambassador-proxy
spec:
  policyName: container-patterns-ambassador-proxy
