{{/* Takes (list STATE SUFFIX OBJECT), names the object, and appends it to the state's objects. */}}
{{- define "container-patterns.add-object" }}
  {{- $state := index . 0 }}
  {{- $object := index . 2 }}
  {{- $metadata := dict "name" (printf "%s-%s" $state.name (index . 1)) "namespace" $state.namespace "labels" $state.selector }}
  {{- $_ := set $metadata "annotations" (include "container-patterns.ordering" ($state.workload.metadata.annotations | default dict) | fromJson) }}
  {{- include "container-patterns.patch" (list $object (dict "metadata" $metadata)) }}
  {{- $_ := set $state "objects" (append $state.objects $object) }}
{{- end }}

{{/* Takes a workload's annotations, and returns those with which an object comes before it, and outlives its old pods. */}}
{{- define "container-patterns.ordering" }}
  {{- $added := pick . "helm.sh/hook" "argocd.argoproj.io/hook" }}
  {{- $_ := set $added "argocd.argoproj.io/sync-options" "PruneLast=true" }}
  {{- $weight := get . "helm.sh/hook-weight" }}
  {{- if get . "helm.sh/hook" }}
    {{- $_ := set $added "helm.sh/hook-weight" (sub (int $weight) 1 | toString) }}
  {{- end }}
  {{- if pick . "argocd.argoproj.io/hook" "argocd.argoproj.io/sync-wave" }}
    {{- $wave := get . "argocd.argoproj.io/sync-wave" | default $weight }}
    {{- $_ := set $added "argocd.argoproj.io/sync-wave" (sub (int $wave) 1 | toString) }}
  {{- end }}
  {{- toJson $added }}
{{- end }}

{{/* Fails if another workload has one of the state's objects. All templates of a rendering share .Release. */}}
{{- define "container-patterns.claim-objects" }}
  {{- $owners := .release.containerPatternsOwners | default dict }}
  {{- $_ := set .release "containerPatternsOwners" $owners }}
  {{- $workload := printf "%s %s" .workload.kind .workload.metadata.name }}
  {{- range .objects }}
    {{- $object := printf "%s %s/%s" .kind .metadata.namespace .metadata.name }}
    {{- $owner := get $owners $object | default $workload }}
    {{- if ne $owner $workload }}
      {{- fail (printf "the %s and the %s both need the %s; give the newer one another `name` beside its sidecars, as in %s.name: jobs" $owner $workload $object $.key) }}
    {{- end }}
    {{- $_ := set $owners $object $workload }}
  {{- end }}
{{- end }}
