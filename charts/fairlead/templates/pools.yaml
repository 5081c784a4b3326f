{{- /* Helm refuses objects of a kind that the same release is about to define. */ -}}
{{- if .Capabilities.APIVersions.Has "fairlead.dev/v1alpha1/VIPPool" }}
{{- range $name, $spec := .Values.pools }}
---
apiVersion: fairlead.dev/v1alpha1
kind: VIPPool
metadata:
  name: {{ $name }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
{{- end }}
{{- if .Capabilities.APIVersions.Has "fairlead.dev/v1alpha1/BGPPeer" }}
{{- range $name, $spec := .Values.bgpPeers }}
---
apiVersion: fairlead.dev/v1alpha1
kind: BGPPeer
metadata:
  name: {{ $name }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
{{- end }}
