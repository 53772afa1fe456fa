{{- $pod := dict "spec" (deepCopy .Values.pod) }}
{{- $workload := dict "kind" "Deployment" "metadata" (dict "name" .Release.Name) "spec" (dict "template" $pod) }}
{{- $state := dict "root" . "release" .Release "workload" $workload "values" .Values.sidecars }}
{{- include "container-patterns.add-sidecars" $state }}
{{- if not $pod.metadata }}
  {{- fail "no sidecar is enabled; add one, as in --set sidecars.metrics-adapter=true" }}
{{- end }}

{{- $blocks := dict
    "podLabels" $pod.metadata.labels
    "podAnnotations" $pod.metadata.annotations
    "extraInitContainers" $pod.spec.initContainers
    "extraVolumes" $pod.spec.volumes
    "shareProcessNamespace" $pod.spec.shareProcessNamespace
    "extraObjects" $state.objects }}
{{- if ne (toJson $pod.spec.containers) (toJson .Values.pod.containers) }}
  {{- $_ := set $blocks "containers" $pod.spec.containers }}
{{- end }}
{{- range $key, $block := $blocks }}
  {{- if $block }}
    {{- dict $key $block | toYaml | nindent 0 }}
  {{- end }}
{{- end }}
