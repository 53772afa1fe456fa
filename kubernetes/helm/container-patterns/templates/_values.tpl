{{/* Checks .values of the state, and replaces them by a copy that has a mapping for each enabled sidecar. */}}
{{- define "container-patterns.read-values" }}
  {{- $common := dict "enabled" "bool" "config" "map string" "templated" "bool" "files" "map" "secret" "string" "env" "map" "image" "string" "imagePullPolicy" "string" "resources" "map" "securityContext" "map" "volumeMounts" "slice" }}
  {{- $keys := dict
      "ambassador-proxy" $common
      "metrics-adapter" $common
      "container-init" (merge (dict "container" "string" "process" "string") $common)
      "log-sidecar" (merge (dict "container" "string" "logDir" "string") $common)
      "leader-elector" (merge (dict "election" "string" "exec" "string" "wrapProbes" "bool" "keepProbes" "bool" "service" "number" "handover" "bool" "raft" "bool map") $common)
      "podMonitor" (dict "enabled" "bool" "labels" "map") }}
  {{- $top := dict "registry" "string" "imagePullPolicy" "string" "name" "string" "workloads" "map" }}
  {{- range keys $keys }}
    {{- $_ := set $top . "bool map" }}
  {{- end }}

  {{- if not (kindIs "map" .values) }}
    {{- fail "the values have no mapping of sidecars; check the spelling, or write `sidecars: {}` for none" }}
  {{- end }}
  {{- $given := deepCopy .values }}
  {{- include "container-patterns.check" (list .key $given $top) }}
  {{- $values := pick $given "registry" "imagePullPolicy" "name" }}
  {{- range $name, $value := omit $given "registry" "imagePullPolicy" "name" "workloads" }}
    {{- if kindIs "invalid" $value }}
      {{- fail (printf "%s.%s: found nothing, expected true, false or a mapping" $.key $name) }}
    {{- else if kindIs "bool" $value }}
      {{- $value = dict "enabled" $value }}
    {{- end }}
    {{- include "container-patterns.check" (list (printf "%s.%s" $.key $name) $value (get $keys $name)) }}
    {{- if dig "enabled" true $value }}
      {{- $_ := set $values $name $value }}
    {{- end }}
  {{- end }}
  {{- $_ := set . "values" $values }}
{{- end }}

{{/* Takes (list PATH MAPPING KINDS), and fails unless each value has one of the kinds that its key allows. */}}
{{- define "container-patterns.check" }}
  {{- $path := index . 0 }}
  {{- $kinds := index . 2 }}
  {{- include "container-patterns.check-keys" (list $path (index . 1) (keys $kinds)) }}
  {{- $words := dict "bool" "true or false" "map" "a mapping" "slice" "a list" "string" "text" "number" "a number" }}
  {{- range $key, $value := index . 1 }}
    {{- $kind := regexReplaceAll "^(int|float).*" (kindOf $value) "number" }}
    {{- $allowed := splitList " " (get $kinds $key) }}
    {{- if not (has $kind (append $allowed "invalid")) }}
      {{- $expected := list }}
      {{- range $allowed }}
        {{- $expected = append $expected (get $words .) }}
      {{- end }}
      {{- fail (printf "%s.%s: found %s, expected %s" $path $key (get $words $kind) (join " or " $expected)) }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* Takes (list PATH MAPPING KEYS), and fails if the mapping has another key. */}}
{{- define "container-patterns.check-keys" }}
  {{- $path := index . 0 }}
  {{- $known := index . 2 }}
  {{- range $key, $_ := index . 1 }}
    {{- if not (has $key $known) }}
      {{- fail (printf "%s: found the key %q, expected one of %s" $path $key (sortAlpha $known | join ", ")) }}
    {{- end }}
  {{- end }}
{{- end }}
