{{/*
Renders a template with workloads, adds sidecars to them, and appends the objects that they need.

  include "container-patterns.workload" (list . "NAME OF THE TEMPLATE" .Values.sidecars)
*/}}
{{- define "container-patterns.workload" }}
  {{- if or (not (kindIs "slice" .)) (ne (len .) 3) }}
    {{- fail `container-patterns.workload expects (list . "NAME OF THE TEMPLATE" .Values.sidecars)` }}
  {{- end }}
  {{- $root := index . 0 }}
  {{- $template := index . 1 }}
  {{- $values := index . 2 }}
  {{- $key := include "container-patterns.values-key" (list $root.Values $values) | default "sidecars" }}
  {{- $kinds := list "Deployment" "StatefulSet" "DaemonSet" "ReplicaSet" "Job" "CronJob" }}

  {{- $objects := list }}
  {{- $workloads := list }}
  {{- $rollouts := list }}
  {{- range regexSplit `(?m)^---(\s.*?)??$` (include $template $root) -1 }}
    {{- with fromYaml . }}
      {{- if .Error }}
        {{- fail (printf "the template %q is not valid YAML: %s; if the chart itself uses the value `%s`, choose another key" $template .Error $key) }}
      {{- end }}
      {{- $objects = append $objects . }}
      {{- if has .kind $kinds }}
        {{- $workloads = append $workloads . }}
      {{- else if and (eq (toString .kind) "Rollout") (.spec).template }}
        {{- $rollouts = append $rollouts . }}
      {{- end }}
    {{- end }}
  {{- end }}

  {{- if $objects }}
    {{- if not (kindIs "map" $values) }}
      {{- fail "the values have no mapping of sidecars; check the spelling, write `sidecars: {}` for none, or choose another key if the chart has its own list `sidecars`" }}
    {{- end }}
    {{- /* Beside a single other workload, a Rollout gets sidecars only on request. */}}
    {{- if or (ne (len $workloads) 1) $values.workloads }}
      {{- $workloads = concat $workloads $rollouts }}
    {{- end }}
    {{- if not $workloads }}
      {{- fail (printf "the template %q has no workload, expected one of %s or a Rollout with a pod template" $template (join ", " $kinds)) }}
    {{- end }}
    {{- include "container-patterns.check-workloads" (list $key $values $workloads) }}

    {{- range $workloads }}
      {{- $state := dict "root" $root "release" $root.Release "workload" . "values" $values "key" $key }}
      {{- include "container-patterns.select-values" $state }}
      {{- include "container-patterns.add-sidecars" $state }}
      {{- include "container-patterns.claim-objects" $state }}
      {{- $objects = concat $objects $state.objects }}
    {{- end }}
    {{- range $objects }}
      {{- printf "\n---\n%s\n" (toYaml .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{/*
Changes .workload as .values ask, and sets .objects. The other templates get the same dictionary, with these members:

  .key       the place of the values, for messages
  .name      the prefix of the names of all objects
  .selector  a label that only the pods of this workload have
  .pod       the pod template
*/}}
{{- define "container-patterns.add-sidecars" }}
  {{- $spec := .workload.spec }}
  {{- if eq .workload.kind "CronJob" }}
    {{- $spec = $spec.jobTemplate.spec }}
  {{- end }}
  {{- $_ := set . "pod" $spec.template }}
  {{- $_ := set . "key" (.key | default "sidecars") }}
  {{- include "container-patterns.read-values" . }}
  {{- $_ := set . "name" (include "container-patterns.name" .) }}
  {{- $_ := set . "namespace" (.workload.metadata.namespace | default .release.Namespace) }}
  {{- $_ := set . "selector" (dict "container-patterns/workload" .name) }}
  {{- $_ := set . "objects" list }}

  {{- /* Each is put first, so they stop in this order. The adapter's wait for a scrape must not delay the last logs. */}}
  {{- range list "leader-elector" "container-init" "ambassador-proxy" "log-sidecar" "metrics-adapter" }}
    {{- if hasKey $.values . }}
      {{- include "container-patterns.add-sidecar" (dict "state" $ "name" . "values" (get $.values .)) }}
    {{- end }}
  {{- end }}

  {{- if hasKey .values "podMonitor" }}
    {{- $monitor := include "container-patterns.components.pod-monitor" . | fromYaml }}
    {{- $_ := set $monitor.spec "selector" (dict "matchLabels" .selector) }}
    {{- $_ := set $monitor "metadata" (dict "labels" .values.podMonitor.labels) }}
    {{- include "container-patterns.add-object" (list . "sidecars" $monitor) }}
  {{- end }}
  {{- include "container-patterns.keep-used-config-maps" . }}
{{- end }}

{{/* The workload's name together with the release's. It leaves room for a suffix in the name of a Service. */}}
{{- define "container-patterns.name" }}
  {{- $name := .values.name | default .workload.metadata.name | required "the workload needs metadata.name" }}
  {{- if not (contains .release.Name $name) }}
    {{- $name = printf "%s-%s" .release.Name $name }}
  {{- end }}
  {{- if gt (len $name) 54 }}
    {{- $name = printf "%s-%s" (trunc 45 $name) (sha256sum $name | trunc 8) }}
  {{- end }}
  {{- replace "." "-" $name }}
{{- end }}
