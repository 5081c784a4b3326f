{{/*
Prints the objects of one kind of Fairlead, from their specs by name.

Helm refuses an object of a kind that the same revision is about to define. So in that revision a hook creates the object,
and the next revision adopts it. The directory crds would spare the hook, but Helm never updates what is there.
helm template, and so Argo CD, sees no cluster and prints no hooks.
*/}}
{{- define "fairlead.objects" }}
{{- $root := .root }}{{ $kind := .kind }}{{ $specs := .specs | default dict }}
{{- $defined := $root.Capabilities.APIVersions.Has (print "fairlead.dev/v1alpha1/" $kind) }}
{{- $early := and $specs $root.Values.crds (not $defined) (lookup "v1" "Namespace" "" "kube-system") }}
{{- range $name, $spec := $specs }}
  {{- $object := dict "root" $root "kind" $kind "name" $name "spec" $spec }}
  {{- if $early }}
    {{- /* Without keep, a rollback to this revision would delete the object. */}}
    {{- $marks := dict "fairlead.dev/created-by-hook" (toJson $spec | sha256sum) "helm.sh/resource-policy" "keep" }}
    {{- include "fairlead.hook" (list $object "post-install,post-upgrade,pre-rollback" "before-hook-creation" $marks) }}
    {{- include "fairlead.hook" (list $object "post-delete" "before-hook-creation,hook-succeeded" dict) }}
  {{- else }}
---
{{ dict "apiVersion" "fairlead.dev/v1alpha1" "kind" $kind "metadata" (dict "name" $name) "spec" $spec | toYaml }}
  {{- end }}
{{- end }}
{{- if $defined }}
  {{- range (lookup "fairlead.dev/v1alpha1" $kind "" "").items }}
    {{- include "fairlead.adopt" (dict "root" $root "kind" $kind "live" . "specs" $specs) }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
Applies the first change to an object that a hook of this release created. Helm does not delete such an object, and without
server-side apply it adopts the object unchanged. A hook can only replace an object. So a copy comes first: it fails if the
spec is invalid, and serves in between.
*/}}
{{- define "fairlead.adopt" }}
{{- $marks := .live.metadata.annotations | default dict }}{{ $name := .live.metadata.name }}
{{- $created := get $marks "fairlead.dev/created-by-hook" }}
{{- $ours := and (eq (get $marks "meta.helm.sh/release-name") .root.Release.Name) (eq (get $marks "meta.helm.sh/release-namespace") .root.Release.Namespace) }}
{{- if and $created $ours }}
  {{- $object := dict "root" .root "kind" .kind "name" $name "spec" (get .specs $name | default .live.spec) }}
  {{- $sum := toJson $object.spec | sha256sum }}
  {{- if not (hasKey .specs $name) }}
    {{- include "fairlead.hook" (list $object "post-install,post-upgrade" "before-hook-creation,hook-succeeded" dict) }}
  {{- else if ne $sum $created }}
    {{- $copy := set (omit $object "name") "name" (print "next-" (print $name $sum .root.Release.Revision | sha256sum | trunc 16)) }}
    {{- include "fairlead.hook" (list $copy "post-install,post-upgrade" "hook-succeeded" (dict "helm.sh/hook-weight" "-1")) }}
    {{- include "fairlead.hook" (list $object "post-install,post-upgrade" "before-hook-creation" dict) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Prints a hook that the release may adopt. The arguments are the object, the events, the policy of deletion, and annotations. */}}
{{- define "fairlead.hook" }}
{{- $object := first . }}{{ $release := $object.root.Release }}
{{- $marks := dict "helm.sh/hook" (index . 1) "helm.sh/hook-delete-policy" (index . 2) "meta.helm.sh/release-name" $release.Name "meta.helm.sh/release-namespace" $release.Namespace }}
{{- $metadata := dict "name" $object.name "labels" (dict "app.kubernetes.io/managed-by" $release.Service) "annotations" (merge $marks (last .)) }}
---
{{ dict "apiVersion" "fairlead.dev/v1alpha1" "kind" $object.kind "metadata" $metadata "spec" $object.spec | toYaml }}
{{- end }}
