{{/* Runs the command of a container only while its pod leads. */}}
{{- define "container-patterns.exec" }}
  {{- include "container-patterns.find-application" (list . "exec") }}
  {{- include "container-patterns.apply-component" (list .addition "leader-exec") }}
  {{- $application := .application }}
  {{- if not $application.command }}
    {{- fail (printf "%s.leader-elector.exec: the container %s has no command, and Helm cannot see that of its image; set `command` in the container" $.state.key $application.name) }}
  {{- end }}

  {{- $mount := merge (dict "readOnly" true) (first (last .addition.spec.initContainers).volumeMounts) }}
  {{- $_ := set $application "volumeMounts" (append ($application.volumeMounts | default list) $mount) }}
  {{- $binary := printf "%s/leader-elector" $mount.mountPath }}
  {{- if ne (first $application.command) $binary }}
    {{- $_ := set $application "command" (concat (list $binary "exec" "--") $application.command) }}
    {{- include "container-patterns.connect-exec" . }}
  {{- end }}
  {{- if not .values.keepProbes }}
    {{- /* Such a probe may be meant to keep followers out of a Service, which a wrapped one would not do. */}}
    {{- $readiness := (($application.readinessProbe).exec).command }}
    {{- $isLone := and $readiness (ne (first ($readiness | default (list ""))) $binary) (not ($application.startupProbe).exec) (not ($application.livenessProbe).exec) }}
    {{- if and $isLone (not .values.wrapProbes) (not .values.service) }}
      {{- fail (printf "%s.leader-elector: the readiness command of the container %s would pass on followers; set `service: PORT` for a Service of the leader, `keepProbes: true` to keep followers unready, or `wrapProbes: true` if the program gets no requests" .state.key $application.name) }}
    {{- end }}
    {{- include "container-patterns.probes" (dict "application" $application "binary" $binary "version" (.state.root.Capabilities).KubeVersion) }}
  {{- else if .values.wrapProbes }}
    {{- fail (printf "%s.leader-elector: keepProbes and wrapProbes contradict each other; remove one" .state.key) }}
  {{- end }}
{{- end }}

{{/* Points `exec` at the sidecar, and fails if that would refuse it. */}}
{{- define "container-patterns.connect-exec" }}
  {{- $settings := dict }}
  {{- range list "http" "http-token-file" "http-names-only" "mode" }}
    {{- $variable := printf "LEADER_ELECTOR_%s" (upper . | replace "-" "_") }}
    {{- $_ := set $settings . (dig $variable (get $.config .) ($.values.env | default dict)) }}
  {{- end }}
  {{- $own := dict }}
  {{- range .application.env }}
    {{- $_ := set $own (trimPrefix "LEADER_ELECTOR_" .name) (hasPrefix "LEADER_ELECTOR_" .name) }}
  {{- end }}

  {{- if and $settings.http (not $own.HTTP) (not $own.CONFIG) }}
    {{- include "container-patterns.set-variables" (list .application (dict "LEADER_ELECTOR_HTTP" $settings.http)) }}
  {{- end }}
  {{- $path := printf "%s.leader-elector.exec" .state.key }}
  {{- if eq (get $settings "http-names-only" | toString) "true" }}
    {{- fail (printf "%s needs the whole API; remove `http-names-only`" $path) }}
  {{- else if or $own.CONFIG .application.envFrom }}
    {{- /* The container may have settings that Helm cannot see. */}}
  {{- else if and (eq (toString $settings.mode) "auto") (not $own.ELECTION) }}
    {{- fail (printf "%s acquires the lease itself; remove `mode: auto`" $path) }}
  {{- else if and (get $settings "http-token-file") (not $own.HTTP_TOKEN_FILE) }}
    {{- fail (printf "%s needs the API's token; mount it in the container %s, and set LEADER_ELECTOR_HTTP_TOKEN_FILE there" $path .application.name) }}
  {{- end }}
{{- end }}
