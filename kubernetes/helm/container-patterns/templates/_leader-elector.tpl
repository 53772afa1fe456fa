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
    {{- $rule := first (include "container-patterns.components.lease-role" . | fromYaml).rules }}
    {{- $creating := merge (dict "verbs" (list "create")) $rule }}
    {{- $using := merge (dict "verbs" (without $rule.verbs "create") "resourceNames" (list $election)) $rule }}
    {{- $_ := set . "rules" (list $creating $using) }}
  {{- end }}

  {{- with .values.service }}
    {{- include "container-patterns.apply-component" (list $.addition "leader-label") }}
    {{- $_ := set $ "rules" (concat $.rules (include "container-patterns.components.label-role" . | fromYaml).rules) }}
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

{{/* Gives the sidecar a token with the permissions in .rules. */}}
{{- define "container-patterns.grant-rules" }}
  {{- $name := printf "%s-elector" .state.name }}
  {{- $account := .state.pod.spec.serviceAccountName | default "default" }}
  {{- $token := dict }}
  {{- range .addition.spec.volumes }}
    {{- if eq .name "leader-elector-token" }}
      {{- $token = . }}
    {{- end }}
  {{- end }}

  {{- if not .rules }}
    {{- include "container-patterns.patch" (list $token (dict "secret" nil "projected" nil "emptyDir" dict)) }}
  {{- else if ne $account "default" }}
    {{- include "container-patterns.apply-component" (list .addition "leader-pod-token") }}
  {{- else }}
    {{- /* Unrelated pods share the default account, and must not get these permissions. */}}
    {{- $account = $name }}
    {{- $secret := dict "apiVersion" "v1" "kind" "Secret" "type" "kubernetes.io/service-account-token" }}
    {{- $_ := set $secret "metadata" (dict "annotations" (dict "kubernetes.io/service-account.name" $name)) }}
    {{- include "container-patterns.add-object" (list .state "elector" (dict "apiVersion" "v1" "kind" "ServiceAccount")) }}
    {{- include "container-patterns.add-object" (list .state "elector" $secret) }}
    {{- $_ := set $token.secret "secretName" $name }}
  {{- end }}

  {{- with .rules }}
    {{- $group := "rbac.authorization.k8s.io" }}
    {{- $role := dict "apiVersion" (printf "%s/v1" $group) "kind" "Role" "rules" . }}
    {{- $binding := dict "apiVersion" $role.apiVersion "kind" "RoleBinding" "roleRef" (dict "apiGroup" $group "kind" "Role" "name" $name) }}
    {{- $_ := set $binding "subjects" (list (dict "kind" "ServiceAccount" "name" $account "namespace" $.state.namespace)) }}
    {{- include "container-patterns.add-object" (list $.state "elector" $role) }}
    {{- include "container-patterns.add-object" (list $.state "elector" $binding) }}
  {{- end }}
{{- end }}
