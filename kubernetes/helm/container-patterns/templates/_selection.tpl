{{/* Takes (list ALL-VALUES OUR-VALUES), and returns the path of ours, which a temporary key identifies. */}}
{{- define "container-patterns.values-key" }}
  {{- $ours := index . 1 }}
  {{- if kindIs "map" $ours }}
    {{- $_ := set $ours "container-patterns/here" true }}
    {{- include "container-patterns.marked-paths" (list "" (index . 0)) | splitList "\n" | first | trimPrefix "." }}
    {{- $_ := unset $ours "container-patterns/here" }}
  {{- end }}
{{- end }}

{{- define "container-patterns.marked-paths" }}
  {{- $path := index . 0 }}
  {{- range $key, $value := index . 1 }}
    {{- if eq $key "container-patterns/here" }}
      {{- println $path }}
    {{- else if and (kindIs "map" $value) (lt (len (splitList "." $path)) 5) }}
      {{- include "container-patterns.marked-paths" (list (printf "%s.%s" $path $key) $value) }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* Takes (list KEY WORKLOAD), and returns text if that key of `workloads` is the workload's kind, or ends its name. */}}
{{- define "container-patterns.selects" }}
  {{- $key := index . 0 }}
  {{- $workload := index . 1 }}
  {{- if or (eq $key $workload.kind) (hasSuffix (printf "-%s" $key) (printf "-%s" $workload.metadata.name)) }}yes{{ end }}
{{- end }}

{{/* Takes (list PATH VALUES WORKLOADS), and fails unless each key of `workloads` selects one of them. */}}
{{- define "container-patterns.check-workloads" }}
  {{- $path := index . 0 }}
  {{- $workloads := index . 2 }}
  {{- include "container-patterns.check" (list $path (pick (index . 1) "workloads") (dict "workloads" "map")) }}
  {{- range $key, $values := (index . 1).workloads }}
    {{- include "container-patterns.check" (list (printf "%s.workloads" $path) (dict $key $values) (dict $key "map")) }}
    {{- $names := list }}
    {{- $isUsed := false }}
    {{- range $workloads }}
      {{- $names = append $names .metadata.name }}
      {{- $isUsed = or $isUsed (include "container-patterns.selects" (list $key .)) }}
    {{- end }}
    {{- if not $isUsed }}
      {{- fail (printf "%s.workloads: found the key %q, expected the kind or the last words of %s" $path $key (join " or " $names)) }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* Replaces .values of the state by those of its workload. */}}
{{- define "container-patterns.select-values" }}
  {{- $selected := omit .values "workloads" }}
  {{- range $key, $values := .values.workloads }}
    {{- if include "container-patterns.selects" (list $key $.workload) }}
      {{- range $name, $value := $values }}
        {{- $_ := set $selected $name $value }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- $_ := set . "values" $selected }}
{{- end }}
