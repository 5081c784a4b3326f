{{/* Prints the image. The value is a whole reference, or has its parts. */}}
{{- define "fairlead.image" -}}
{{- $image := .Values.image -}}
{{- if kindIs "string" $image -}}
  {{- $image -}}
{{- else if $image.digest -}}
  {{- $image.repository -}}{{- with $image.tag -}}:{{ splitList "@" . | first }}{{- end -}}@{{ $image.digest }}
{{- else -}}
  {{- /* A packaged chart has its tag and digest in a file, because helm upgrade --reuse-values keeps old default values. */ -}}
  {{- $image.repository -}}:{{ coalesce $image.tag (.Files.Get "image-tag" | trim) .Chart.AppVersion }}
{{- end -}}
{{- end -}}

{{/* Replaces the resources of a container. GOMEMLIMIT keeps the share of the memory limit that it has in the manifests. */}}
{{- define "fairlead.resources" -}}
{{- $old := include "fairlead.bytes" .container.resources.limits.memory | int64 -}}
{{- $new := include "fairlead.bytes" (.resources.limits | default dict).memory | int64 -}}
{{- range .container.env -}}
  {{- if and $new (eq .name "GOMEMLIMIT") -}}
    {{- $mebibytes := div (mul (trimSuffix "MiB" .value) $new) $old -}}
    {{- $_ := set . "value" (printf "%dMiB" $mebibytes) -}}
  {{- end -}}
{{- end -}}
{{- $_ := set .container "resources" .resources -}}
{{- end -}}

{{/* Prints a quantity of memory in bytes, or 0 if there is none. */}}
{{- define "fairlead.bytes" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 -}}
{{- $text := toString . -}}
{{- $unit := regexFind "[A-Za-z]*$" $text -}}
{{- mulf (trimSuffix $unit $text) (get $units $unit) | int64 -}}
{{- end -}}

{{/* Adds a variable to the environment of a container, or replaces the one with its name. */}}
{{- define "fairlead.variable" -}}
{{- $variable := .variable -}}{{- $env := list -}}
{{- range .container.env -}}{{- $env = append $env (eq .name $variable.name | ternary $variable .) -}}{{- end -}}
{{- if not (has $variable $env) -}}{{- $env = append $env $variable -}}{{- end -}}
{{- $_ := set .container "env" $env -}}
{{- end -}}

{{/* Gives a flag of a container another value, or adds the flag. */}}
{{- define "fairlead.flag" -}}
{{- $prefix := printf "--%s=" .name -}}{{- $flag := printf "%s%v" $prefix .value -}}{{- $args := list -}}
{{- range .container.args -}}{{- $args = append $args (hasPrefix $prefix . | ternary $flag .) -}}{{- end -}}
{{- if not (has $flag $args) -}}{{- $args = append $args $flag -}}{{- end -}}
{{- $_ := set .container "args" $args -}}
{{- end -}}
