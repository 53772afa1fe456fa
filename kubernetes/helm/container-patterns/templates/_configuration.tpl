{{/*
Creates the ConfigMap of a sidecar, mounts it with the user's Secret, and sets .config.

The name has a hash of the content, so a change rolls the pods.
*/}}
{{- define "container-patterns.configure" }}
  {{- $file := eq .name "ambassador-proxy" | ternary "nutcracker.yml" (printf "%s.yml" .name) }}
  {{- if .values.templated }}
    {{- include "container-patterns.expand" (list .state.root .values "config") }}
  {{- end }}
  {{- $files := .values.files | default dict }}
  {{- with .values.config }}
    {{- $_ := set $files $file . }}
    {{- include "container-patterns.check-config" $ }}
  {{- end }}
  {{- $data := dict }}
  {{- range $name, $content := $files }}
    {{- $_ := set $data $name (kindIs "string" $content | ternary $content (printf "%s\n" (toYaml $content))) }}
  {{- end }}
  {{- $_ := set . "config" (get $data $file | fromYaml | default dict) }}

  {{- $volume := (first .addition.spec.volumes).projected }}
  {{- $sources := list }}
  {{- range $volume.sources }}
    {{- if .configMap }}
      {{- if not (or .configMap.optional (hasKey $data $file) $.values.secret) }}
        {{- fail (printf "%s.%s.config: found nothing, expected the content of %s" $.state.key $.name $file) }}
      {{- end }}
      {{- if $data }}
        {{- $suffix := printf "%s-%s" $.name (toJson $data | sha256sum | trunc 10) }}
        {{- include "container-patterns.add-config-map" (list $.state $suffix $data) }}
        {{- $sources = append $sources (dict "configMap" (dict "name" (printf "%s-%s" $.state.name $suffix))) }}
      {{- end }}
    {{- else if not .secret }}
      {{- $sources = append $sources . }}
    {{- else if $.values.secret }}
      {{- $_ := set .secret "name" $.values.secret }}
      {{- $sources = append $sources . }}
    {{- end }}
  {{- end }}
  {{- $_ := set $volume "sources" $sources }}

  {{- range .container.envFrom }}
    {{- $_ := set .secretRef "name" $.values.secret }}
  {{- end }}
  {{- if not .values.secret }}
    {{- $_ := unset .container "envFrom" }}
  {{- end }}
{{- end }}

{{/* Takes (list ROOT MAPPING KEY), and renders each text below that key as a template. The results stay texts. */}}
{{- define "container-patterns.expand" }}
  {{- $root := index . 0 }}
  {{- $parent := index . 1 }}
  {{- $key := index . 2 }}
  {{- $value := get $parent $key }}
  {{- if kindIs "map" $value }}
    {{- range keys $value }}
      {{- include "container-patterns.expand" (list $root $value .) }}
    {{- end }}
  {{- else if kindIs "slice" $value }}
    {{- $items := list }}
    {{- range $value }}
      {{- $holder := dict "item" . }}
      {{- include "container-patterns.expand" (list $root $holder "item") }}
      {{- $items = append $items $holder.item }}
    {{- end }}
    {{- $_ := set $parent $key $items }}
  {{- else if and (kindIs "string" $value) $value }}
    {{- $_ := set $parent $key (tpl $value $root) }}
  {{- end }}
{{- end }}

{{/* Checks the outermost keys of a configuration that is given as a mapping. */}}
{{- define "container-patterns.check-config" }}
  {{- $path := printf "%s.%s.config" $.state.key .name }}
  {{- $known := include (printf "container-patterns.keys.%s" .name) . | trim | splitList " " }}
  {{- if kindIs "string" .values.config }}
  {{- else if eq .name "ambassador-proxy" }}
    {{- range $name, $pool := omit .values.config "ambassador-proxy" }}
      {{- if not (kindIs "map" $pool) }}
        {{- fail (printf "%s.%s: expected a pool, with keys such as listen and servers" $path $name) }}
      {{- end }}
      {{- include "container-patterns.check-keys" (list (printf "%s.%s" $path $name) $pool $known) }}
    {{- end }}
  {{- else }}
    {{- include "container-patterns.check-keys" (list $path .values.config $known) }}
  {{- end }}
{{- end }}

{{/* Takes (list STATE SUFFIX DATA). */}}
{{- define "container-patterns.add-config-map" }}
  {{- $object := dict "apiVersion" "v1" "kind" "ConfigMap" "data" (index . 2) }}
  {{- include "container-patterns.add-object" (list (index . 0) (index . 1) $object) }}
{{- end }}

{{/*
Keeps the earlier ConfigMaps that pods still use. Helm would delete them before the rollout has succeeded, and a pod of the
last working version could then not be replaced.
*/}}
{{- define "container-patterns.keep-used-config-maps" }}
  {{- $used := dict }}
  {{- if .release.IsUpgrade }}
    {{- range (lookup "v1" "Pod" .namespace "").items }}
      {{- if eq (dig "metadata" "labels" "container-patterns/workload" "" .) $.name }}
        {{- range .spec.volumes }}
          {{- range dig "projected" "sources" list . }}
            {{- with .configMap }}
              {{- $_ := set $used .name true }}
            {{- end }}
          {{- end }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- range .objects }}
    {{- $_ := unset $used .metadata.name }}
  {{- end }}

  {{- range $name, $_ := $used }}
    {{- $earlier := lookup "v1" "ConfigMap" $.namespace $name }}
    {{- if eq (dig "metadata" "labels" "container-patterns/workload" "" $earlier) $.name }}
      {{- include "container-patterns.add-config-map" (list $ (trimPrefix (printf "%s-" $.name) $name) $earlier.data) }}
    {{- end }}
  {{- end }}
{{- end }}
