{{/* Gives log-sidecar the application's user, and those of its mounts that have logs. */}}
{{- define "container-patterns.log-sidecar" }}
  {{- include "container-patterns.run-as-application" . }}

  {{- with .values.logDir }}
    {{- if not (isAbs .) }}
      {{- fail (printf "%s.log-sidecar.logDir: found %q, expected an absolute path" $.state.key .) }}
    {{- end }}
    {{- if not (include "container-patterns.mounts-for" (list $.application .) | fromYamlArray) }}
      {{- $mount := dict "name" "log-sidecar-logs" "mountPath" . }}
      {{- $_ := set $.application "volumeMounts" (append ($.application.volumeMounts | default list) $mount) }}
      {{- $_ := set $.addition.spec "volumes" (append $.addition.spec.volumes (dict "name" $mount.name "emptyDir" dict)) }}
    {{- end }}
    {{- include "container-patterns.share-mounts" (list $ .) }}
  {{- end }}

  {{- range .config.logs }}
    {{- $paths := kindIs "map" . | ternary . (dict "path" .) }}
    {{- range kindIs "slice" $paths.path | ternary $paths.path (list $paths.path) | compact }}
      {{- include "container-patterns.share-mounts" (list $ .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* Takes (list SIDECAR PATH), and makes sure that the sidecar sees the application's files at this path or pattern. */}}
{{- define "container-patterns.share-mounts" }}
  {{- $sidecar := index . 0 }}
  {{- $path := index . 1 }}
  {{- $container := $sidecar.container }}
  {{- range $mount := include "container-patterns.mounts-for" (list $sidecar.application $path) | fromYamlArray }}
    {{- $taken := list }}
    {{- range $container.volumeMounts }}
      {{- $taken = append $taken (clean .mountPath) }}
    {{- end }}
    {{- if not (has (clean .mountPath) $taken) }}
      {{- $_ := set $container "volumeMounts" (append $container.volumeMounts (omit . "mountPropagation")) }}
      {{- range $sidecar.application.env }}
        {{- if contains (printf "$(%s)" .name) ($mount.subPathExpr | default "") }}
          {{- include "container-patterns.set-variables" (list $container (dict .name (.valueFrom | default .value))) }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if not (include "container-patterns.mounts-for" (list $container $path) | fromYamlArray) }}
    {{- fail (printf "%s.log-sidecar: %s is on no volume of the container %s; set logDir to the directory of the logs, or name another container" $sidecar.state.key $path $sidecar.application.name) }}
  {{- end }}
{{- end }}

{{/* Takes (list CONTAINER PATH), and prints the mounts that can have files with this path or pattern. */}}
{{- define "container-patterns.mounts-for" }}
  {{- $path := index . 1 }}
  {{- $fixed := regexReplaceAll `/[^/]*[*?\[{].*` $path "" }}
  {{- $isRecursive := regexMatch `[*?\[{].*/|\*\*` $path }}
  {{- $found := list }}
  {{- range (index . 0).volumeMounts }}
    {{- $dir := printf "%s/" (clean .mountPath) }}
    {{- if or (hasPrefix $dir (printf "%s/" $fixed)) (and $isRecursive (hasPrefix (printf "%s/" $fixed) $dir)) }}
      {{- $found = append $found . }}
    {{- end }}
  {{- end }}
  {{- toYaml $found }}
{{- end }}
