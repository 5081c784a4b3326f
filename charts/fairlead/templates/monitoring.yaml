{{- $labels := merge (dict "app.kubernetes.io/name" "fairlead") .Values.monitoring.labels }}
{{- if .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: fairlead
  namespace: {{ .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: fairlead
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}
{{- end }}
{{- if .Values.monitoring.rules }}
{{- $alerts := .Files.Get "monitoring/alerts.yaml" }}
{{- range uniq (.Values.monitoring.disabledAlerts | default list) }}
{{- /* A rule is its first line, and the lines that are indented further. */}}
{{- $rule := printf "(?m)^ {6}- alert: %s\\r?\\n( {8}.*\\n)*" (regexQuoteMeta .) }}
{{- if not (regexMatch $rule $alerts) }}
{{- fail (printf "monitoring.disabledAlerts: there is no alert %q. Use a name from the chart's monitoring/alerts.yaml, such as FairleadNoBGPPeer" .) }}
{{- end }}
{{- $alerts = regexReplaceAll $rule $alerts "" }}
{{- end }}
{{- with .Values.monitoring.runbookURL }}
{{- $alerts = regexReplaceAllLiteral `runbook_url: "[^#]*` $alerts (printf `runbook_url: "%s` .) }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: fairlead
  namespace: {{ .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
spec: {{- $alerts | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: fairlead-dashboard
  namespace: {{ .Release.Namespace }}
  labels: {{- toYaml (merge (dict "grafana_dashboard" "1") $labels) | nindent 4 }}
data:
  fairlead.json: |- {{- .Files.Get "monitoring/dashboard.json" | nindent 4 }}
{{- end }}
