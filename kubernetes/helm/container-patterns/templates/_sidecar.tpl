{{/*
Adds the sidecar .name with its .values to the pod of .state. The templates of single sidecars get the same dictionary,
with these members:

  .addition   the part of a pod template that will be added
  .container  the sidecar's container in it
  .config     the content of the sidecar's configuration file
*/}}
{{- define "container-patterns.add-sidecar" }}
  {{- $_ := set . "addition" (dict "metadata" (dict "labels" (deepCopy .state.selector))) }}
  {{- include "container-patterns.apply-component" (list .addition .name) }}
  {{- $_ := set . "container" (first .addition.spec.initContainers) }}
  {{- include "container-patterns.configure" . }}
  {{- $_ := set .container "volumeMounts" (concat .container.volumeMounts (.values.volumeMounts | default list)) }}
  {{- if has .name (list "leader-elector" "log-sidecar" "container-init") }}
    {{- include (printf "container-patterns.%s" .name) . }}
  {{- end }}
  {{- if hasSuffix "Job" .state.workload.kind }}
    {{- include "container-patterns.finish-job" . }}
  {{- end }}
  {{- include "container-patterns.override" . }}

  {{- $pod := .state.pod.spec }}
  {{- $added := .addition.spec }}
  {{- range $key, $existing := dict "initContainers" (concat $pod.containers ($pod.initContainers | default list)) "volumes" $pod.volumes }}
    {{- range $own := $existing }}
      {{- range get $added $key }}
        {{- if eq .name $own.name }}
          {{- fail (printf "%s.%s: the pod already has a container or volume %q; rename or remove it" $.state.key $.name .name) }}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- $_ := set $pod $key (concat (get $added $key) (get $pod $key | default list)) }}
    {{- $_ := unset $added $key }}
  {{- end }}
  {{- include "container-patterns.patch" (list .state.pod .addition) }}
{{- end }}

{{/* Gives the sidecars of a Job the time to deliver what its program has left. */}}
{{- define "container-patterns.finish-job" }}
  {{- if eq .name "metrics-adapter" }}
    {{- include "container-patterns.apply-component" (list .addition "metrics-adapter-job") }}
  {{- end }}
  {{- if and (has .name (list "metrics-adapter" "log-sidecar")) (kindIs "invalid" .state.pod.spec.terminationGracePeriodSeconds) }}
    {{- $_ := set .state.pod.spec "terminationGracePeriodSeconds" 300 }}
  {{- end }}
{{- end }}

{{/* Applies the user's image, resources, security context and variables. */}}
{{- define "container-patterns.override" }}
  {{- $securityKeys := splitList " " "allowPrivilegeEscalation appArmorProfile capabilities privileged procMount readOnlyRootFilesystem runAsGroup runAsNonRoot runAsUser seLinuxOptions seccompProfile" }}
  {{- include "container-patterns.check-keys" (list (printf "%s.%s.securityContext" $.state.key .name) .values.securityContext $securityKeys) }}
  {{- include "container-patterns.check-keys" (list (printf "%s.%s.resources" $.state.key .name) .values.resources (list "claims" "limits" "requests")) }}

  {{- range $container := .addition.spec.initContainers }}
    {{- with $.state.values.registry }}
      {{- $_ := set $container "image" (printf "%s/%s" (trimSuffix "/" .) (base $container.image)) }}
    {{- end }}
    {{- with $.values.imagePullPolicy | default $.state.values.imagePullPolicy }}
      {{- if not (has . (list "Always" "IfNotPresent" "Never")) }}
        {{- fail (printf "%s: found the imagePullPolicy %q, expected Always, IfNotPresent or Never" $.state.key .) }}
      {{- end }}
      {{- $_ := set $container "imagePullPolicy" . }}
    {{- end }}
    {{- range $key, $value := pick $.values "image" "resources" "securityContext" }}
      {{- if $value }}
        {{- include "container-patterns.patch" (list $container (dict $key $value)) }}
      {{- end }}
    {{- end }}
    {{- include "container-patterns.fit-requests" (list $container.resources ($.values.resources | default dict)) }}
    {{- /* Helm drops most nulls from the values, so false is the way to leave the user to the cluster. */}}
    {{- range $key, $value := pick $container.securityContext "runAsUser" "runAsGroup" }}
      {{- if kindIs "bool" $value }}
        {{- $_ := unset $container.securityContext $key }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- include "container-patterns.set-variables" (list .container .values.env) }}
{{- end }}

{{/* Takes (list CONTAINER VARIABLES). A variable whose value is a mapping gets that as its `valueFrom`. */}}
{{- define "container-patterns.set-variables" }}
  {{- $container := index . 0 }}
  {{- range $name, $value := index . 1 }}
    {{- $variable := dict "name" $name "value" nil "valueFrom" nil }}
    {{- include "container-patterns.patch" (list $container (dict "env" (list $variable))) }}
    {{- if kindIs "map" $value }}
      {{- $_ := set $variable "valueFrom" ($value.valueFrom | default $value) }}
    {{- else if not (kindIs "invalid" $value) }}
      {{- $_ := set $variable "value" (kindIs "string" $value | ternary $value (toJson $value)) }}
    {{- end }}
    {{- include "container-patterns.patch" (list $container (dict "env" (list $variable))) }}
  {{- end }}
{{- end }}

{{/* Takes (list SIDECAR KEY), and sets .application of the sidecar to the container that this key names, or the first. */}}
{{- define "container-patterns.find-application" }}
  {{- $sidecar := index . 0 }}
  {{- $key := index . 1 }}
  {{- $containers := $sidecar.state.pod.spec.containers }}
  {{- $wanted := get $sidecar.values $key | default (first $containers).name }}
  {{- $names := list }}
  {{- range $containers }}
    {{- $names = append $names .name }}
    {{- if eq .name $wanted }}
      {{- $_ := set $sidecar "application" . }}
    {{- end }}
  {{- end }}
  {{- if not $sidecar.application }}
    {{- fail (printf "%s.%s.%s: found %q, expected the name of a container: %s" $sidecar.state.key $sidecar.name $key $wanted (join ", " $names)) }}
  {{- end }}
{{- end }}

{{/* Gives a sidecar the user of its application, whose files and processes no other user may read. */}}
{{- define "container-patterns.run-as-application" }}
  {{- include "container-patterns.find-application" (list . "container") }}
  {{- $user := pick (.application.securityContext | default dict) "runAsUser" "runAsGroup" "runAsNonRoot" "seLinuxOptions" }}
  {{- include "container-patterns.patch" (list .container.securityContext $user) }}
{{- end }}

{{- define "container-patterns.container-init" }}
  {{- include "container-patterns.run-as-application" . }}
  {{- with .values.process }}
    {{- $_ := set $.container "args" (concat $.container.args (list "--process" .)) }}
  {{- else }}
    {{- if and (gt (len .state.pod.spec.containers) 1) (not .config.process) }}
      {{- fail (printf "%s.container-init.process: the pod has several containers, so name the program to watch, such as nginx" $.state.key) }}
    {{- end }}
  {{- end }}
{{- end }}
