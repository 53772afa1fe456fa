# `cargo xtask docs` generates this file from kubernetes/components/leader-elector/.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: container-patterns-leader-elector
spec:
  matchConstraints:
    objectSelector:
      matchLabels: {container-patterns/leader-elector: enabled}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  matchConditions:
    - name: lacks-sidecar
      expression: >-
        !(object.spec.containers + object.spec.?initContainers.orValue([])).exists(it, it.name == "leader-elector")
  failurePolicy: Fail
  reinvocationPolicy: Never
  variables:
    - name: config
      expression: >-
        object.metadata.?annotations[?"container-patterns/leader-elector-config"].orValue("leader-elector")
    - name: owner
      expression: >-
        object.metadata.?ownerReferences[?0].name.or(object.metadata.?name).orValue("default")
    - name: suffix
      expression: >-
        "pod-template-hash" in object.metadata.labels || "rollouts-pod-template-hash" in object.metadata.labels ?
        variables.owner.find("-[^-]+$") :
        "job-name" in object.metadata.labels ? variables.owner.find("-[0-9]{8}$") : ""
    - name: election
      expression: >-
        object.metadata.?annotations[?"container-patterns/election"]
        .orValue(variables.owner.substring(0, size(variables.owner) - size(variables.suffix)))
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: |-
          (!has(object.spec.initContainers) ?
            [JSONPatch{op: "add", path: "/spec/initContainers", value: []}] : []) +
          (!has(object.spec.volumes) ?
            [JSONPatch{op: "add", path: "/spec/volumes", value: []}] : []) +
          [JSONPatch{op: "add", path: "/spec/initContainers/0", value: {
            "name": dyn("leader-elector"),
            "env": dyn([
              dyn({"name": "LEADER_ELECTOR_BACKEND", "value": "kubernetes"}),
              dyn({
                "name": dyn("LEADER_ELECTOR_ELECTION"),
                "valueFrom": dyn({"fieldRef": {"fieldPath": "metadata.annotations['container-patterns/election']"}})
              }),
              dyn({
                "name": dyn("POD_NAME"),
                "valueFrom": dyn({"fieldRef": {"fieldPath": "metadata.name"}})
              }),
              dyn({
                "name": "LEADER_ELECTOR_CONFIG",
                "value": "/etc/leader-elector/leader-elector.yml"
              }),
              dyn({"name": "LEADER_ELECTOR_WATCH_INTERVAL", "value": "1s"}),
              dyn({"name": "LEADER_ELECTOR_PRE_DRAIN", "value": "0s"})
            ]),
            "image": dyn("leader-elector:0.1.0"),
            "livenessProbe": dyn({
              "failureThreshold": dyn(6),
              "httpGet": dyn({"path": "/livez", "port": "elector-probe"}),
              "timeoutSeconds": dyn(10)
            }),
            "ports": dyn([{"name": dyn("elector-probe"), "containerPort": dyn(9611)}]),
            "readinessProbe": dyn({
              "httpGet": dyn({"path": "/pod-readyz", "port": "elector-probe"}),
              "periodSeconds": dyn(5)
            }),
            "resources": dyn({
              "limits": dyn({"memory": "128Mi"}),
              "requests": dyn({"cpu": "20m", "memory": "16Mi"})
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
              "httpGet": dyn({"path": "/livez", "port": "elector-probe"}),
              "periodSeconds": dyn(1)
            }),
            "terminationMessagePolicy": dyn("FallbackToLogsOnError"),
            "volumeMounts": dyn([
              dyn({
                "name": dyn("leader-elector"),
                "mountPath": dyn("/etc/leader-elector"),
                "readOnly": dyn(true)
              }),
              dyn({
                "name": dyn("leader-elector-token"),
                "mountPath": dyn("/var/run/secrets/kubernetes.io/serviceaccount"),
                "readOnly": dyn(true)
              })
            ])
          }}] +
          [JSONPatch{op: "add", path: "/spec/volumes/-", value: {
            "name": dyn("leader-elector"),
            "projected": dyn({
              "sources": [
                dyn({
                  "downwardAPI": {
                    "items": [
                      {
                        "fieldRef": dyn({"fieldPath": "metadata.annotations['container-patterns/empty']"}),
                        "path": dyn("leader-elector.yml")
                      }
                    ]
                  }
                }),
                dyn({"configMap": {"name": dyn(variables.config), "optional": dyn(true)}}),
                dyn({"secret": {"name": dyn(variables.config), "optional": dyn(true)}})
              ]
            })
          }}] +
          [JSONPatch{op: "add", path: "/spec/volumes/-", value: {
            "name": dyn("leader-elector-token"),
            "projected": dyn({
              "sources": [
                dyn({"serviceAccountToken": {"path": "token"}}),
                dyn({"configMap": {"name": "kube-root-ca.crt"}}),
                dyn({
                  "downwardAPI": {
                    "items": [{"fieldRef": dyn({"fieldPath": "metadata.namespace"}), "path": dyn("namespace")}]
                  }
                })
              ]
            })
          }}] +
          (object.metadata.?annotations[?"container-patterns/leader-elector-cpu-limit"].hasValue() && isQuantity(object.metadata.?annotations[?"container-patterns/leader-elector-cpu-limit"].value()) && quantity(object.metadata.?annotations[?"container-patterns/leader-elector-cpu-limit"].value()).isLessThan(quantity("20m")) ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/cpu", value: object.metadata.?annotations[?"container-patterns/leader-elector-cpu-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/leader-elector-cpu-request"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/cpu", value: object.metadata.?annotations[?"container-patterns/leader-elector-cpu-request"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/leader-elector-cpu-limit"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/limits/cpu", value: object.metadata.?annotations[?"container-patterns/leader-elector-cpu-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/leader-elector-memory-limit"].hasValue() && isQuantity(object.metadata.?annotations[?"container-patterns/leader-elector-memory-limit"].value()) && quantity(object.metadata.?annotations[?"container-patterns/leader-elector-memory-limit"].value()).isLessThan(quantity("16Mi")) ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/memory", value: object.metadata.?annotations[?"container-patterns/leader-elector-memory-limit"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/leader-elector-memory-request"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/memory", value: object.metadata.?annotations[?"container-patterns/leader-elector-memory-request"].value()}] : []) +
          (object.metadata.?annotations[?"container-patterns/leader-elector-memory-limit"].hasValue() ?
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/limits/memory", value: object.metadata.?annotations[?"container-patterns/leader-elector-memory-limit"].value()}] : []) +
          (!has(object.metadata.annotations) ?
            [JSONPatch{op: "add", path: "/metadata/annotations", value: {}}] : []) +
          [JSONPatch{op: "add", path: "/metadata/annotations/container-patterns~1election", value: variables.election}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: container-patterns-leader-elector
spec:
  policyName: container-patterns-leader-elector
