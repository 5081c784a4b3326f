{{/* Each of these changes an object of the manifests in place as the values say, and prints nothing. */}}

{{- define "fairlead.adapt" -}}
{{- /* Flux appends +COMMIT to the version, and a label must not have a plus sign. */ -}}
{{- $chart := printf "%s-%s" .root.Chart.Name .root.Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_." -}}
{{- $labels := dict "app.kubernetes.io/managed-by" .root.Release.Service "helm.sh/chart" $chart -}}
{{- $_ := set .object.metadata "labels" (merge $labels (.object.metadata.labels | default dict)) -}}
{{- if eq .object.kind "Deployment" -}}
  {{- include "fairlead.controller" . -}}
{{- else if eq .object.metadata.name "fairlead-relay" -}}
  {{- /* The relay runs wherever a speaker does. */ -}}
  {{- $values := merge (pick .root.Values.speaker "nodeSelector" "tolerations") .root.Values.relay -}}
  {{- $_ := set $values "affinity" (pick (.root.Values.speaker.affinity | default dict) "nodeAffinity") -}}
  {{- $_ := set $values "priorityClassName" ($values.priorityClassName | default .root.Values.speaker.priorityClassName) -}}
  {{- with $values.updateStrategy -}}{{- $_ := set $.object.spec "updateStrategy" . -}}{{- end -}}
  {{- include "fairlead.pod" (dict "root" .root "template" .object.spec.template "values" $values) -}}
{{- else if eq .object.kind "DaemonSet" -}}
  {{- include "fairlead.speaker" . -}}
{{- end -}}
{{- end -}}

{{- define "fairlead.controller" -}}
{{- $container := first .object.spec.template.spec.containers -}}
{{- $_ := set .object.spec "replicas" .root.Values.controller.replicas -}}
{{- with .root.Values.controller.strategy -}}{{- $_ := set $.object.spec "strategy" . -}}{{- end -}}
{{- include "fairlead.flag" (dict "container" $container "name" "load-balancer-class" "value" .root.Values.loadBalancerClass) -}}
{{- include "fairlead.flag" (dict "container" $container "name" "classless" "value" .root.Values.classless) -}}
{{- if .root.Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
  {{- $context := .object.spec.template.spec.securityContext -}}
  {{- $_ := unset (unset $context "runAsUser") "runAsGroup" -}}
{{- end -}}
{{- include "fairlead.metrics" . -}}
{{- include "fairlead.pod" (dict "root" .root "template" .object.spec.template "values" .root.Values.controller) -}}
{{- end -}}

{{- define "fairlead.speaker" -}}
{{- $pod := .object.spec.template.spec -}}
{{- with .root.Values.speaker.updateStrategy -}}{{- $_ := set $.object.spec "updateStrategy" . -}}{{- end -}}
{{- with .root.Values.speaker.initResources -}}{{- $_ := set (first $pod.initContainers) "resources" . -}}{{- end -}}
{{- if eq .root.Values.placement "isolated" -}}
  {{- range list (first $pod.initContainers) (first $pod.containers) -}}
    {{- include "fairlead.flag" (dict "container" . "name" "placement" "value" "isolated") -}}
  {{- end -}}
  {{- $capabilities := (first $pod.containers).securityContext.capabilities -}}
  {{- $_ := set $capabilities "add" (append $capabilities.add "SYS_ADMIN") -}}
  {{- $init := first $pod.initContainers -}}
  {{- $_ := set $init "securityContext" (dict "privileged" true) -}}
  {{- $run := dict "name" "run" "mountPath" "/run/fairlead" "mountPropagation" "Bidirectional" -}}
  {{- $_ := set $init "volumeMounts" (append $init.volumeMounts $run) -}}
{{- else if .root.Values.speaker.modulesAtBoot -}}
  {{- $_ := unset $pod "initContainers" -}}
  {{- $volumes := list -}}
  {{- range $pod.volumes -}}{{- if ne .name "modules" -}}{{- $volumes = append $volumes . -}}{{- end -}}{{- end -}}
  {{- $_ := set $pod "volumes" $volumes -}}
{{- end -}}
{{- $timeout := .root.Values.failoverTimeout | default "400ms" -}}
{{- if ne $timeout "400ms" -}}
  {{- include "fairlead.flag" (dict "container" (first $pod.containers) "name" "failover-timeout" "value" $timeout) -}}
{{- end -}}
{{- if eq (toString .root.Values.conflictDetection) "false" -}}
  {{- include "fairlead.flag" (dict "container" (first $pod.containers) "name" "no-conflict-detection" "value" true) -}}
{{- end -}}
{{- if eq (toString .root.Values.outlierDetection) "false" -}}
  {{- include "fairlead.flag" (dict "container" (first $pod.containers) "name" "no-outlier-detection" "value" true) -}}
{{- end -}}
{{- /* YAML reads a bare off as false. The value is missing after helm upgrade --reuse-values. */ -}}
{{- $traffic := dig "traffic" "services" .root.Values.monitoring | default "off" -}}
{{- if ne $traffic "services" -}}
  {{- include "fairlead.flag" (dict "container" (first $pod.containers) "name" "traffic-metrics" "value" $traffic) -}}
{{- end -}}
{{- /* The SELinux policy of Talos has other types than spc_t. */ -}}
{{- if .root.Values.speaker.modulesAtBoot -}}{{- $_ := unset $pod.securityContext "seLinuxOptions" -}}{{- end -}}
{{- with .root.Values.speaker.seLinuxType | default (.root.Capabilities.APIVersions.Has "security.openshift.io/v1" | ternary "spc_t" "") -}}
  {{- $_ := set $pod "securityContext" (merge (dict "seLinuxOptions" (dict "type" .)) ($pod.securityContext | default dict)) -}}
{{- end -}}
{{- include "fairlead.metrics" . -}}
{{- include "fairlead.pod" (dict "root" .root "template" .object.spec.template "values" .root.Values.speaker) -}}
{{- end -}}

{{- define "fairlead.metrics" -}}
{{- if or .root.Values.monitoring.remoteMetrics .root.Values.monitoring.podMonitor -}}
  {{- $template := .object.spec.template -}}
  {{- include "fairlead.flag" (dict "container" (first $template.spec.containers) "name" "remote-metrics" "value" true) -}}
  {{- $_ := set $template.metadata.annotations "prometheus.io/scrape" "true" -}}
{{- end -}}
{{- end -}}

{{- define "fairlead.pod" -}}
{{- $root := .root -}}{{- $pod := .template.spec -}}{{- $metadata := .template.metadata -}}
{{- $container := first $pod.containers -}}
{{- range concat ($pod.initContainers | default list) $pod.containers -}}
  {{- $_ := set . "image" (include "fairlead.image" $root) -}}
  {{- if $root.Values.imagePullPolicy -}}{{- $_ := set . "imagePullPolicy" $root.Values.imagePullPolicy -}}{{- end -}}
{{- end -}}
{{- with $root.Values.imagePullSecrets -}}{{- $_ := set $pod "imagePullSecrets" . -}}{{- end -}}
{{- with .values.resources -}}{{- include "fairlead.resources" (dict "container" $container "resources" .) -}}{{- end -}}
{{- range .values.env -}}{{- include "fairlead.variable" (dict "container" $container "variable" .) -}}{{- end -}}
{{- with .values.nodeSelector -}}{{- $_ := set $pod "nodeSelector" (merge (deepCopy .) $pod.nodeSelector) -}}{{- end -}}
{{- with .values.tolerations -}}{{- $_ := set $pod "tolerations" . -}}{{- end -}}
{{- range $kind, $rules := .values.affinity -}}{{- $_ := set $pod "affinity" (set ($pod.affinity | default dict) $kind $rules) -}}{{- end -}}
{{- range $key, $text := .values.podLabels -}}
  {{- if ne (dig $key $text $metadata.labels) $text -}}
    {{- fail (printf "%s.podLabels sets %s to %q, but Fairlead uses that label to select its pods. Remove it from podLabels" $container.name $key $text) -}}
  {{- end -}}
  {{- $_ := set $metadata.labels $key $text -}}
{{- end -}}
{{- range $key, $text := .values.podAnnotations -}}
  {{- $_ := set $metadata "annotations" (set ($metadata.annotations | default dict) $key $text) -}}
{{- end -}}
{{- with .values.priorityClassName -}}{{- $_ := set $pod "priorityClassName" . -}}{{- end -}}
{{- with .values.extraArgs -}}{{- $_ := set $container "args" (concat $container.args .) -}}{{- end -}}
{{- end -}}
