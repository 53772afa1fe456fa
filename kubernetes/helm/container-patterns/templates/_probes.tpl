{{/* Adapts the probes of .application, whose program runs only on the leader. */}}
{{- define "container-patterns.probes" }}
  {{- $startup := .application.startupProbe | default dict }}
  {{- $liveness := .application.livenessProbe | default dict }}
  {{- /* A follower has used up Kubernetes' own allowance long before its program starts. */}}
  {{- $allowance := int $liveness.initialDelaySeconds }}
  {{- with $startup }}
    {{- $allowance = add $allowance (int .initialDelaySeconds) (mul (.periodSeconds | default 10) (.failureThreshold | default 3)) }}
  {{- end }}
  {{- $flags := dict "startupProbe" list "livenessProbe" (list (printf "--startup=%ds" $allowance)) "readinessProbe" (list "--ready") }}

  {{- range $key, $probe := pick .application "startupProbe" "livenessProbe" "readinessProbe" }}
    {{- $wrapper := concat (list $.binary "probe") (get $flags $key) }}
    {{- if ($probe).exec }}
      {{- if ne (first $probe.exec.command) $.binary }}
        {{- $_ := set $probe "exec" (dict "command" (concat $wrapper (list "--") $probe.exec.command)) }}
      {{- end }}
    {{- else if $probe }}
      {{- include "container-patterns.wrap-network-probe" (dict "application" $.application "probe" $probe "wrapper" $wrapper "version" $.version) }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* Turns .probe into a command that begins with .wrapper. */}}
{{- define "container-patterns.wrap-network-probe" }}
  {{- $target := .probe.httpGet | default .probe.tcpSocket | default .probe.grpc | default dict }}
  {{- $port := $target.port }}
  {{- range .application.ports }}
    {{- if eq (toString .name) (toString $target.port) }}
      {{- $port = .containerPort }}
    {{- end }}
  {{- end }}
  {{- if not (int $port) }}
    {{- fail (printf "a probe of the container %s has the port %v; use a number, or a name among its `ports`" .application.name $port) }}
  {{- end }}
  {{- $host := $target.host | default "127.0.0.1" }}
  {{- $address := printf (contains ":" $host | ternary "[%s]:%d" "%s:%d") $host (int $port) }}

  {{- $timeout := .probe.timeoutSeconds | default 1 | int }}
  {{- $flags := list (printf "--timeout=%ds" $timeout) }}
  {{- with .probe.httpGet }}
    {{- $path := .path | default "" | trimPrefix "/" | splitList "#" | first }}
    {{- if not .host }}
      {{- /* This asks for the kubelet's Host header. An older elector ignores a fragment, but would reject a flag. */}}
      {{- $path = printf "%s#pod-ip" $path }}
      {{- include "container-patterns.set-variables" (list $.application (dict "LEADER_POD_IP" (dict "fieldRef" (dict "fieldPath" "status.podIP")))) }}
    {{- end }}
    {{- $flags = append $flags (printf "--url=%s://%s/%s" (.scheme | default "http" | lower) $address $path) }}
    {{- $names := list }}
    {{- range .httpHeaders }}
      {{- $names = append $names (lower .name) }}
      {{- $flags = append $flags (printf "--header=%s:%v" .name .value) }}
    {{- end }}
    {{- if and $.version (not (has "user-agent" $names)) }}
      {{- $flags = append $flags (printf "--header=User-Agent:kube-probe/%s.%s" $.version.Major $.version.Minor) }}
    {{- end }}
  {{- else }}
    {{- $flags = append $flags (printf "--tcp=%s" $address) }}
  {{- end }}

  {{- $command := .wrapper }}
  {{- range $flags }}
    {{- /* Kubernetes expands $(NAME) in a command. */}}
    {{- $command = append $command (replace "$" "$$" .) }}
  {{- end }}
  {{- /* Starting a command takes longer than sending a request. */}}
  {{- $patch := dict "exec" (dict "command" $command) "timeoutSeconds" (add $timeout 2) "httpGet" nil "tcpSocket" nil "grpc" nil }}
  {{- include "container-patterns.patch" (list .probe $patch) }}
{{- end }}
