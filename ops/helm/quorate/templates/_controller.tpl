{{- /* What the hook and the controller share. Their code is in the image, in quorate/kubernetes. */}}

{{- define "quorate.checksMachine" -}}
{{- if and (get .Values.settings "machine") (ne (toString .Values.jobs.checkMachine) "false") }}true{{ end }}
{{- end }}

{{- define "quorate.release" -}}
{{- dict
  "name" (include "quorate.name" .)
  "namespace" .Release.Namespace
  "labels" (include "quorate.selector" . | fromYaml)
  "revision" (include "quorate.revision" .)
  "replicas" (int .Values.replicas)
  "encrypted" .Values.encryption.enabled
  "existing_secret" .Values.encryption.existingSecret
  "clients" (.Values.encryption.clients | default dict)
  "claim" (ternary (include "quorate.claim" . | fromYaml) nil .Values.persistence.enabled)
  "restores" (and .Release.IsInstall (not (empty .Values.restore.from)))
  "diagnostic" (not (empty .Values.diagnosticMode))
  "checks_machine" (not (empty (include "quorate.checksMachine" .)))
  "quota" (.Values.quota | default "")
  "memory_limit" (include "quorate.text" (((.Values.resources).limits).memory | default ""))
  | toJson }}
{{- end }}

{{- /* A container, up to and including its first variable: (list $ task resources) */}}
{{- define "quorate.task" -}}
{{- $ := index . 0 -}}
image: {{ include "quorate.image" $ }}
imagePullPolicy: {{ $.Values.image.pullPolicy }}
command: [python3, -u, -m, quorate.kubernetes, {{ index . 1 }}]
resources:
  {{- toYaml (index . 2) | nindent 2 }}
{{ include "quorate.confined" $ }}
env:
  - {name: RELEASE, value: {{ include "quorate.release" $ | replace "$" "$$" | quote }}}
{{- end }}

{{- define "quorate.hook" -}}
helm.sh/hook: pre-install,pre-upgrade,pre-rollback
helm.sh/hook-weight: {{ quote . }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- /* A service account that can reach only this release's objects: (list $ "prepare" or "controller") */}}
{{- define "quorate.rbac" -}}
{{- $ := index . 0 }}
{{- $isHook := eq (index . 1) "prepare" }}
{{- $name := include "quorate.name" $ }}
{{- $account := printf "%s-%s" $name (index . 1) }}
{{- $metadata := include "quorate.metadata" (list $ (print "-" (index . 1))) }}
{{- if $isHook }}{{ $metadata = printf "%s\nannotations:%s" $metadata (include "quorate.hook" -2 | nindent 2) }}{{ end }}
{{- $pods := list }}
{{- $claims := list }}
{{- range until 15 }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- $claims = append $claims (printf "data-%s-%d" $name .) }}
{{- end -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- $metadata | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ quote $name }}]}
  {{- if not $isHook }}
  - {apiGroups: [apps], resources: [statefulsets/scale], verbs: [patch], resourceNames: [{{ quote $name }}]}
  {{- end }}
  - {apiGroups: [""], resources: [pods], verbs: [get{{ if not $isHook }}, delete{{ end }}], resourceNames: {{ toJson $pods }}}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get], resourceNames: {{ toJson $claims }}}
  {{- if and $isHook $.Release.IsInstall $.Values.restore.from }}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [create, patch], resourceNames: [{{ first $claims }}]}
  {{- end }}
  - {apiGroups: [""], resources: [configmaps], verbs: [get, create, patch], resourceNames: [{{ $name }}-cluster, {{ $name }}-client]}
  {{- if $.Values.encryption.enabled }}
  {{- with $.Values.encryption.existingSecret }}
  - {apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: [{{ quote . }}]}
  {{- end }}
  - {apiGroups: [""], resources: [secrets], verbs: [get, create, patch], resourceNames: [{{ $name }}-client{{ if not $.Values.encryption.existingSecret }}, {{ $name }}-secret{{ end }}]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $account }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ quote $.Release.Namespace }}}
---
{{- end }}
