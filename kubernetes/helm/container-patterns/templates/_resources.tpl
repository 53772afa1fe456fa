{{/*
Takes (list RESOURCES USERS-RESOURCES), and removes each default request that exceeds the user's limit. Kubernetes
rejects such a pod, but requests the limit if there is no request.
*/}}
{{- define "container-patterns.fit-requests" }}
  {{- $requests := get (index . 0 | default dict) "requests" | default dict }}
  {{- $own := index . 1 }}
  {{- range $name, $limit := $own.limits }}
    {{- if and $limit (hasKey $requests $name) (not (hasKey ($own.requests | default dict) $name)) }}
      {{- $requested := include "container-patterns.quantity" (get $requests $name) | float64 }}
      {{- if lt (include "container-patterns.quantity" $limit | float64) $requested }}
        {{- $_ := unset $requests $name }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* Prints a quantity of Kubernetes, such as 25m or 16Mi, as a plain number. */}}
{{- define "container-patterns.quantity" }}
  {{- $factors := dict "n" 1e-9 "u" 1e-6 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18 }}
  {{- $binary := 1.0 }}
  {{- range list "Ki" "Mi" "Gi" "Ti" "Pi" "Ei" }}
    {{- $binary = mulf $binary 1024 }}
    {{- $_ := set $factors . $binary }}
  {{- end }}
  {{- $suffix := regexFind "[a-zA-Z]+$" (toString .) }}
  {{- mulf (toString . | trimSuffix $suffix | float64) (get $factors $suffix | default 1) }}
{{- end }}
