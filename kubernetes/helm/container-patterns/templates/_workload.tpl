{{/*
Renders a template that has one workload, adds sidecars to that workload, and appends the objects that they need.

  include "container-patterns.workload" (list . "NAME OF THE TEMPLATE" .Values.sidecars)
*/}}
{{- define "container-patterns.workload" }}
  {{- if or (not (kindIs "slice" .)) (ne (len .) 3) }}
    {{- fail `container-patterns.workload expects (list . "NAME OF THE TEMPLATE" .Values.sidecars)` }}
  {{- end }}
  {{- $root := index . 0 }}
  {{- $template := index . 1 }}
  {{- $kinds := list "Deployment" "StatefulSet" "DaemonSet" "ReplicaSet" "Job" "CronJob" }}

  {{- $objects := list }}
  {{- $workloads := list }}
  {{- range regexSplit `(?m)^---(\s.*?)??$` (include $template $root) -1 }}
    {{- with fromYaml . }}
      {{- if .Error }}
        {{- fail (printf "the template %q is not valid YAML: %s" $template .Error) }}
      {{- end }}
      {{- $objects = append $objects . }}
      {{- if has .kind $kinds }}
        {{- $workloads = append $workloads . }}
      {{- end }}
    {{- end }}
  {{- end }}

  {{- if $objects }}
    {{- if ne (len $workloads) 1 }}
      {{- fail (printf "the template %q has %d workloads, expected exactly one of %s" $template (len $workloads) (join ", " $kinds)) }}
    {{- end }}
    {{- $state := dict "release" $root.Release "workload" (first $workloads) "values" (index . 2) }}
    {{- include "container-patterns.add-sidecars" $state }}
    {{- range concat $objects $state.objects }}
      {{- printf "\n---\n%s\n" (toYaml .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{/*
Changes .workload as .values ask, and sets .objects. The other templates get the same dictionary, with these members:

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
  {{- $_ := set . "name" (include "container-patterns.name" .) }}
  {{- $_ := set . "namespace" (.workload.metadata.namespace | default .release.Namespace) }}
  {{- $_ := set . "selector" (dict "container-patterns/workload" .name) }}
  {{- $_ := set . "objects" list }}
  {{- include "container-patterns.read-values" . }}

  {{- /* Each is put first, so log-sidecar starts first and stops last. */}}
  {{- range list "leader-elector" "container-init" "ambassador-proxy" "metrics-adapter" "log-sidecar" }}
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
  {{- $name := .workload.metadata.name | required "the workload needs metadata.name" }}
  {{- if not (contains .release.Name $name) }}
    {{- $name = printf "%s-%s" .release.Name $name }}
  {{- end }}
  {{- if gt (len $name) 54 }}
    {{- $name = printf "%s-%s" (trunc 45 $name) (sha256sum $name | trunc 8) }}
  {{- end }}
  {{- replace "." "-" $name }}
{{- end }}

{{/* Takes (list STATE SUFFIX OBJECT), names the object, and appends it to the state's objects. */}}
{{- define "container-patterns.add-object" }}
  {{- $state := index . 0 }}
  {{- $object := index . 2 }}
  {{- $metadata := dict "name" (printf "%s-%s" $state.name (index . 1)) "namespace" $state.namespace "labels" $state.selector }}
  {{- /* Helm runs a hook before it creates the ordinary objects, so the hook's own objects must be earlier hooks. */}}
  {{- $annotations := $state.workload.metadata.annotations | default dict }}
  {{- with get $annotations "helm.sh/hook" }}
    {{- $weight := sub (get $annotations "helm.sh/hook-weight" | int) 1 | toString }}
    {{- $_ := set $metadata "annotations" (dict "helm.sh/hook" . "helm.sh/hook-weight" $weight) }}
  {{- end }}
  {{- include "container-patterns.patch" (list $object (dict "metadata" $metadata)) }}
  {{- $_ := set $state "objects" (append $state.objects $object) }}
{{- end }}
