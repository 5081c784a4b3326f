{{- /* The objects are those of the manifests, with what the values change. */ -}}
{{- if hasPrefix "registry.invalid/" (include "fairlead.image" .) }}
{{- fail "image is a placeholder. Build the image with make image, push it to a registry that your nodes can pull from, and pass --set image=REGISTRY/fairlead:TAG" }}
{{- end }}
{{- $directories := list "base" }}
{{- if .Values.tenantPolicy }}{{ $directories = append $directories "tenants" }}{{ end }}
{{- if dig "relay" "enabled" false .Values.AsMap }}{{ $directories = append $directories "relay" }}{{ end }}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" }}{{ $directories = append $directories "openshift" }}{{ end }}
{{- range $directories }}
{{- range $path, $_ := $.Files.Glob (printf "manifests/%s/*.yaml" .) }}
{{- range splitList "\n---\n" ($.Files.Get $path) }}
{{- $object := replace "fairlead-system" $.Release.Namespace . | fromYaml }}
{{- include "fairlead.adapt" (dict "root" $ "object" $object) }}
---
{{ toYaml $object }}
{{- end }}
{{- end }}
{{- end }}
