# `cargo xtask docs` generates this file from kubernetes/components/metrics-adapter/.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: container-patterns-metrics-adapter
spec:
  matchConstraints:
    objectSelector:
      matchLabels: {container-patterns/metrics-adapter: enabled}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  matchConditions:
    - name: lacks-sidecar
      expression: >-
        !(object.spec.containers + object.spec.?initContainers.orValue([])).exists(it, it.name == "metrics-adapter")
  failurePolicy: Fail
  reinvocationPolicy: Never
  variables:
    - name: config
      expression: >-
        object.metadata.?annotations[?"container-patterns/metrics-adapter-config"].orValue("metrics-adapter")
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: |-
          (!has(object.spec.initContainers) ?
            [JSONPatch{op: "add", path: "/spec/initContainers", value: []}] : []) +
          (!has(object.spec.volumes) ?
            [JSONPatch{op: "add", path: "/spec/volumes", value: []}] : []) +
          [JSONPatch{op: "add", path: "/spec/initContainers/0", value: {
            "name": dyn("metrics-adapter"),
            "env": dyn([
              dyn({"name": "METRICS_ADAPTER_STATSD_LISTEN", "value": ":8125,:9125"}),
              dyn({"name": "METRICS_ADAPTER_JVM_METRICS", "value": "true"}),
              dyn({"name": "METRICS_ADAPTER_SERIES_BYTES_MAX", "value": "64M"}),
              dyn({
                "name": "METRICS_ADAPTER_CONFIG",
                "value": "/etc/metrics-adapter/metrics-adapter.yml"
              }),
              dyn({"name": "METRICS_ADAPTER_WATCH_INTERVAL", "value": "1s"}),
              dyn({"name": "METRICS_ADAPTER_PRE_DRAIN", "value": "0s"})
            ]),
            "image": dyn("metrics-adapter:0.1.0"),
            "livenessProbe": dyn({
              "failureThreshold": dyn(6),
              "httpGet": dyn({"path": "/livez", "port": "adapter-probe"}),
              "timeoutSeconds": dyn(10)
            }),
            "ports": dyn([
              dyn({"name": dyn("adapter-probe"), "containerPort": dyn(9631)}),
              dyn({"name": dyn("adapter-metrics"), "containerPort": dyn(9102)})
            ]),
            "readinessProbe": dyn({
              "httpGet": dyn({"path": "/livez", "port": "adapter-probe"}),
              "periodSeconds": dyn(5)
            }),
            "resources": dyn({
              "limits": dyn({"memory": "256Mi"}),
              "requests": dyn({"cpu": "20m", "memory": "32Mi"})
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
              "httpGet": dyn({"path": "/startupz", "port": "adapter-probe"}),
              "periodSeconds": dyn(1)
            }),
            "terminationMessagePolicy": dyn("FallbackToLogsOnError"),
            "volumeMounts": dyn([
              {
                "name": dyn("metrics-adapter"),
                "mountPath": dyn("/etc/metrics-adapter"),
                "readOnly": dyn(true)
              }
            ])
          }}] +
          [JSONPatch{op: "add", path: "/spec/volumes/-", value: {
            "name": dyn("metrics-adapter"),
            "projected": dyn({
              "sources": [
                dyn({
                  "downwardAPI": {
                    "items": [
                      {
                        "fieldRef": dyn({"fieldPath": "metadata.annotations['container-patterns/empty']"}),
                        "path": dyn("metrics-adapter.yml")
                      }
                    ]
                  }
                }),
                dyn({"configMap": {"name": dyn(variables.config), "optional": dyn(true)}}),
                dyn({"secret": {"name": dyn(variables.config), "optional": dyn(true)}})
              ]
            })
          }}] +
          (object.metadata.?annotations[?"container-patterns/metrics-adapter-cpu-limit"].hasValue() && isQuantity(object.metadata.?annotations[?"container-patterns/metrics-adapter-cpu-limit"].value()) && quantity(object.metadata.?annotations[?"container-patterns/metrics-adapter-cpu-limit"].value()).isLessThan(quantity("20m")) ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/cpu", value: object.metadata.?annotations[?"container-patterns/metrics-adapter-cpu-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/metrics-adapter-cpu-request"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/cpu", value: object.metadata.?annotations[?"container-patterns/metrics-adapter-cpu-request"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/metrics-adapter-cpu-limit"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/limits/cpu", value: object.metadata.?annotations[?"container-patterns/metrics-adapter-cpu-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/metrics-adapter-memory-limit"].hasValue() && isQuantity(object.metadata.?annotations[?"container-patterns/metrics-adapter-memory-limit"].value()) && quantity(object.metadata.?annotations[?"container-patterns/metrics-adapter-memory-limit"].value()).isLessThan(quantity("32Mi")) ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/memory", value: object.metadata.?annotations[?"container-patterns/metrics-adapter-memory-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/metrics-adapter-memory-request"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/memory", value: object.metadata.?annotations[?"container-patterns/metrics-adapter-memory-request"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/metrics-adapter-memory-limit"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/limits/memory", value: object.metadata.?annotations[?"container-patterns/metrics-adapter-memory-limit"].value()}] : []) +
          ("job-name" in object.metadata.labels ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/env/-", value: {"name": "METRICS_ADAPTER_AWAIT_SCRAPE", "value": "true"}}] : []) +
          ("job-name" in object.metadata.labels ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/env/-", value: {"name": "METRICS_ADAPTER_GRACE", "value": "75s"}}] : []) +
          ("job-name" in object.metadata.labels && object.spec.?terminationGracePeriodSeconds.orValue(30) == 30 ?
            [JSONPatch{op: "add", path: "/spec/terminationGracePeriodSeconds", value: 300}] : [])
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: container-patterns-metrics-adapter
spec:
  policyName: container-patterns-metrics-adapter
