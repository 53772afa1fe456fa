{{/* Makes the electors of a StatefulSet a Raft group with volumes. */}}
{{- define "container-patterns.raft" }}
  {{- $state := .state }}
  {{- $spec := $state.workload.spec }}
  {{- $values := kindIs "map" .values.raft | ternary .values.raft dict }}
  {{- include "container-patterns.check" (list (printf "%s.leader-elector.raft" $.state.key) $values (dict "storageClassName" "string" "size" "string" "disruptionBudget" "bool")) }}
  {{- if ne $state.workload.kind "StatefulSet" }}
    {{- fail (printf "%s.leader-elector.raft needs the volumes of a StatefulSet; for a %s, leave the key out to use a Lease" $.state.key $state.workload.kind) }}
  {{- end }}
  {{- if and (has (int $spec.replicas) (list 1 2)) (not .config.expect) }}
    {{- fail (printf "%s.leader-elector.raft needs at least 3 replicas; leave the key out to use a Lease" $.state.key) }}
  {{- end }}
  {{- include "container-patterns.apply-component" (list .addition "leader-elector-raft") }}

  {{- $port := (last .container.ports).containerPort }}
  {{- $service := dict "clusterIP" "None" "publishNotReadyAddresses" true "selector" $state.selector "ports" (list (dict "port" $port)) }}
  {{- include "container-patterns.add-object" (list $state "peers" (dict "apiVersion" "v1" "kind" "Service" "spec" $service)) }}
  {{- $variables := dict }}
  {{- if not (pick .config "peers" "peers-dns" "peers-file" "peers-template") }}
    {{- $_ := set $variables "LEADER_ELECTOR_PEERS_DNS" (printf "%s-peers:%v" $state.name $port) }}
  {{- end }}
  {{- if not (pick .config "peers" "expect") }}
    {{- /* Two parts of the pods must not each be enough to bootstrap a group. */}}
    {{- $_ := set $variables "LEADER_ELECTOR_EXPECT" (max 3 (add1 (div (int $spec.replicas) 2))) }}
  {{- end }}
  {{- include "container-patterns.set-variables" (list .container $variables) }}

  {{- $volume := last .addition.spec.volumes }}
  {{- $_ := set .addition.spec "volumes" (initial .addition.spec.volumes) }}
  {{- $claim := dict "accessModes" (list "ReadWriteOnce") "resources" (dict "requests" (dict "storage" ($values.size | default "64Mi"))) }}
  {{- $claim = dict "metadata" (pick $volume "name") "spec" (merge $claim (pick $values "storageClassName")) }}
  {{- $_ := set $spec "volumeClaimTemplates" (append ($spec.volumeClaimTemplates | default list) $claim) }}
  {{- $_ := set $spec "podManagementPolicy" ($spec.podManagementPolicy | default "Parallel") }}
  {{- $group := dig "runAsGroup" .container.securityContext.runAsGroup (.values.securityContext | default dict) }}
  {{- if and $group (not (hasKey ($state.pod.spec.securityContext | default dict) "fsGroup")) }}
    {{- $_ := set .addition.spec "securityContext" (dict "fsGroup" $group "fsGroupChangePolicy" "OnRootMismatch") }}
  {{- end }}

  {{- if dig "disruptionBudget" true $values }}
    {{- $budget := dict "maxUnavailable" 1 "selector" (dict "matchLabels" $state.selector) }}
    {{- include "container-patterns.add-object" (list $state "peers" (dict "apiVersion" "policy/v1" "kind" "PodDisruptionBudget" "spec" $budget)) }}
  {{- end }}
  {{- if not .values.secret }}
    {{- $name := printf "%s-peers" $state.name }}
    {{- $data := (lookup "v1" "Secret" $state.namespace $name).data | default (dict "peer-secret" (randAlphaNum 32 | b64enc)) }}
    {{- include "container-patterns.add-object" (list $state "peers" (dict "apiVersion" "v1" "kind" "Secret" "data" $data)) }}
    {{- $files := (first .addition.spec.volumes).projected }}
    {{- $_ := set $files "sources" (append $files.sources (dict "secret" (dict "name" $name))) }}
  {{- end }}
{{- end }}
