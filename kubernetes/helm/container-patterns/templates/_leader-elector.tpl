{{/* Names the election, and adds what the values of leader-elector ask for. */}}
{{- define "container-patterns.leader-elector" }}
  {{- $election := .values.election | default .state.name }}
  {{- $_ := set .addition.metadata.annotations "container-patterns/election" $election }}
  {{- range $key, $remedy := dict "election" "election" "backend" "raft or env" }}
    {{- if hasKey $.config $key }}
      {{- fail (printf "%s.leader-elector.config.%s has no effect; set %s beside config instead" $.state.key $key $remedy) }}
    {{- end }}
  {{- end }}

  {{- $_ := set . "rules" list }}
  {{- if or .values.raft (kindIs "map" .values.raft) }}
    {{- include "container-patterns.raft" . }}
  {{- else }}
    {{- /* Kubernetes cannot limit `create` to a name. */}}
    {{- $leases := dict "apiGroups" (list "coordination.k8s.io") "resources" (list "leases") }}
    {{- $creating := merge (dict "verbs" (list "create")) $leases }}
    {{- $using := merge (dict "verbs" (list "get" "list" "watch" "update") "resourceNames" (list $election)) $leases }}
    {{- $_ := set . "rules" (list $creating $using) }}
  {{- end }}

  {{- with .values.service }}
    {{- include "container-patterns.apply-component" (list $.addition "leader-label") }}
    {{- $_ := set $ "rules" (append $.rules (dict "apiGroups" (list "") "resources" (list "pods") "verbs" (list "list" "patch"))) }}
    {{- $spec := dict "selector" (merge (dict "container-patterns/leader" "true") $.state.selector) "ports" (list (dict "port" .)) }}
    {{- include "container-patterns.add-object" (list $.state "leader" (dict "apiVersion" "v1" "kind" "Service" "spec" $spec)) }}
  {{- end }}
  {{- if .values.handover }}
    {{- if or .values.exec (ne (.config.mode | default "") "auto") }}
      {{- fail (printf "%s.leader-elector.handover needs `config: {mode: auto}`, and does not work with exec" $.state.key) }}
    {{- end }}
    {{- include "container-patterns.apply-component" (list .addition "leader-handover") }}
  {{- end }}
  {{- if .values.exec }}
    {{- include "container-patterns.exec" . }}
  {{- else if or .values.wrapProbes .values.keepProbes }}
    {{- fail (printf "%s.leader-elector.%s needs `exec`, with the name of the container" .state.key (empty .values.wrapProbes | ternary "keepProbes" "wrapProbes")) }}
  {{- end }}
  {{- include "container-patterns.grant-rules" . }}
{{- end }}

{{/* Gives the pod's ServiceAccount the permissions in .rules. */}}
{{- define "container-patterns.grant-rules" }}
  {{- $name := printf "%s-elector" .state.name }}
  {{- $account := .state.pod.spec.serviceAccountName | default "default" }}
  {{- with .rules }}
    {{- if eq $account "default" }}
      {{- fail (printf "%s.leader-elector needs permissions that other pods with the ServiceAccount `default` must not get; give the pod its own serviceAccountName" $.state.key) }}
    {{- end }}
    {{- $group := "rbac.authorization.k8s.io" }}
    {{- $role := dict "apiVersion" (printf "%s/v1" $group) "kind" "Role" "rules" . }}
    {{- $binding := dict "apiVersion" $role.apiVersion "kind" "RoleBinding" "roleRef" (dict "apiGroup" $group "kind" "Role" "name" $name) }}
    {{- $_ := set $binding "subjects" (list (dict "kind" "ServiceAccount" "name" $account "namespace" $.state.namespace)) }}
    {{- include "container-patterns.add-object" (list $.state "elector" $role) }}
    {{- include "container-patterns.add-object" (list $.state "elector" $binding) }}
  {{- end }}
{{- end }}
