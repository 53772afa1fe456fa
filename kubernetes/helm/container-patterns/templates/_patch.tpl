{{/*
Takes (list TARGET PATCH), and changes the target as kustomize would: mappings are merged, null removes a key, and the
lists of containers, variables, ports, mounts and volumes are merged by name.
*/}}
{{- define "container-patterns.patch" }}
  {{- $target := index . 0 }}
  {{- range $key, $value := index . 1 }}
    {{- if kindIs "invalid" $value }}
      {{- $_ := unset $target $key }}
    {{- else if kindIs "map" $value }}
      {{- $_ := set $target $key (get $target $key | default dict) }}
      {{- include "container-patterns.patch" (list (get $target $key) $value) }}
    {{- else if and (kindIs "slice" $value) (has $key (list "initContainers" "env" "ports" "volumeMounts" "volumes")) }}
      {{- $items := get $target $key | default list }}
      {{- range $patch := $value }}
        {{- $item := dict }}
        {{- range $items }}
          {{- if eq .name $patch.name }}
            {{- $item = . }}
          {{- end }}
        {{- end }}
        {{- if not $item }}
          {{- $items = append $items $item }}
        {{- end }}
        {{- include "container-patterns.patch" (list $item $patch) }}
      {{- end }}
      {{- $_ := set $target $key $items }}
    {{- else }}
      {{- $_ := set $target $key $value }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* Takes (list POD-TEMPLATE COMPONENT), and applies the patch of that kustomize component. */}}
{{- define "container-patterns.apply-component" }}
  {{- $patch := include (printf "container-patterns.components.%s" (index . 1)) . | fromYaml }}
  {{- include "container-patterns.patch" (list (index . 0) $patch.spec.template) }}
{{- end }}
