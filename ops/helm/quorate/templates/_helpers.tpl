{{- /*
`helm upgrade --reuse-values` replaces values.yaml with that of the installed chart, so a value that is newer than
that chart may be missing, and needs its default in the template too.
*/}}

{{- /* The longest suffix is that of the jobs of a CronJob. */}}
{{- define "quorate.name" -}}
{{- if .Values.fullnameOverride }}{{ .Values.fullnameOverride | trunc 40 | trimSuffix "-" }}
{{- else }}
{{- $name := default .Chart.Name .Values.nameOverride }}
{{- if contains $name .Release.Name }}{{ .Release.Name | trunc 40 | trimSuffix "-" }}
{{- else }}{{ printf "%s-%s" .Release.Name $name | trunc 40 | trimSuffix "-" }}{{ end }}
{{- end }}
{{- end }}

{{- define "quorate.revision" -}}
{{ list .Chart.Version (omit .Values "global" "enabled") | toJson | sha256sum | trunc 8 }}
{{- end }}

{{- /* Jobs are immutable, so without hooks (`helm template` counts as an install) other values need another name. */}}
{{- define "quorate.jobName" -}}
{{- $ := index . 0 }}
{{- include "quorate.name" $ }}-{{ index . 1 }}{{ if $.Release.IsInstall }}-{{ include "quorate.revision" $ }}{{ end }}
{{- end }}

{{- define "quorate.selector" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- /* The user's labels, except those that the chart relies on: (list $ labels) */}}
{{- define "quorate.userLabels" -}}
{{- range $key, $value := omit (index . 1 | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" }}
{{ quote $key }}: {{ quote $value }}
{{- end }}
{{- end }}

{{- define "quorate.labels" -}}
{{ include "quorate.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- include "quorate.userLabels" (list . (omit (.Values.commonLabels | default dict) "app.kubernetes.io/version" "app.kubernetes.io/managed-by" "helm.sh/chart")) }}
{{- end }}

{{- /* (list $ component) */}}
{{- define "quorate.podLabels" -}}
{{- $ := index . 0 }}
{{- $own := ternary $.Values.podLabels dict (eq (index . 1) "member") }}
{{- include "quorate.selector" $ }}
app.kubernetes.io/component: {{ index . 1 }}
{{- include "quorate.userLabels" (list $ (mergeOverwrite dict ($.Values.commonLabels | default dict) ($own | default dict))) }}
{{- end }}

{{- /* (list $ suffix) */}}
{{- define "quorate.metadata" -}}
{{- $ := index . 0 -}}
name: {{ print (include "quorate.name" $) (index . 1) | quote }}
labels:
  {{- include "quorate.labels" $ | nindent 2 }}
{{- end }}

{{- define "quorate.domain" -}}
{{ include "quorate.name" . }}-members.{{ .Release.Namespace }}.svc
{{- end }}

{{- /* A value as text. Helm reads all numbers as floats, and would print 5000000 as 5e+06. */}}
{{- define "quorate.text" -}}
{{- if and (kindIs "float64" .) (eq (floor .) .) }}{{ int64 . }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{- define "quorate.image" -}}
{{- with .Values.image }}
{{- print .repository (ternary (print "@" .digest) (print ":" (include "quorate.text" .tag)) (not (empty .digest))) | quote }}
{{- end }}
{{- end }}

{{- define "quorate.account" -}}
{{- if .Values.serviceAccount.create }}{{ default (include "quorate.name" .) .Values.serviceAccount.name }}
{{- else }}{{ default "default" .Values.serviceAccount.name }}{{ end }}
{{- end }}

{{- define "quorate.machine" -}}
{{ get .Values.settings "machine" | default "quorate:KeyValue" }}
{{- end }}

{{- /* The members' settings file */}}
{{- define "quorate.settings" -}}
{{- $all := dict "listen" "[::]:7101" "client-listen" "[::]:7201" "http" "[::]:7301" "http-hosts" (include "quorate.name" .) }}
{{- if not .Values.encryption.enabled }}{{ $_ := set $all "insecure-bind" true }}{{ end }}
{{- range $name, $value := .Values.settings }}{{ $_ := set $all $name $value }}{{ end }}
{{- range $name, $value := $all }}{{ $name }} = {{ include "quorate.text" $value | toJson }}
{{ end }}
{{- end }}

{{- define "quorate.claim" -}}
{{- with .Values.persistence -}}
metadata:
  name: data
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  accessModes:
    {{- toYaml .accessModes | nindent 4 }}
  {{- with .storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ quote .size }}
{{- end }}
{{- end }}

{{- /* Defaults, with the user's fields in place of theirs: (list defaults fields) */}}
{{- define "quorate.override" -}}
{{- $all := index . 0 }}
{{- range $key, $value := index . 1 }}{{ $_ := set $all $key $value }}{{ end }}
{{- toYaml $all }}
{{- end }}

{{- define "quorate.confined" -}}
{{- $confined := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
securityContext:
  {{- include "quorate.override" (list $confined .Values.securityContext) | nindent 2 }}
{{- end }}

{{- define "quorate.pod" -}}
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "quorate.secret" -}}
{{ default (printf "%s-secret" (include "quorate.name" .)) .Values.encryption.existingSecret }}
{{- end }}

{{- /* A variable from NAME-cluster: (list $ variable key optional) */}}
{{- define "quorate.state" -}}
- name: {{ index . 1 }}
  valueFrom: {configMapKeyRef: {name: "{{ include "quorate.name" (index . 0) }}-cluster", key: {{ index . 2 }}{{ if index . 3 }}, optional: true{{ end }}}}
{{- end }}

{{- /* These three make a container an admin client. */}}
{{- define "quorate.admin.env" -}}
- name: QUORATE_ENDPOINTS
  valueFrom: {configMapKeyRef: {name: "{{ include "quorate.name" . }}-client", key: QUORATE_ENDPOINTS}}
{{- if .Values.encryption.enabled }}
{{ include "quorate.state" (list . "QUORATE_SECRET_FILE" "secret-file" true) }}
{{- end }}
{{- end }}

{{- define "quorate.admin.mount" -}}
{{- if .Values.encryption.enabled -}}
- {name: admin, mountPath: /run/quorate, readOnly: true}
{{- end }}
{{- end }}

{{- define "quorate.admin.volume" -}}
{{- if .Values.encryption.enabled -}}
- name: admin
  secret: {secretName: {{ include "quorate.secret" . | quote }}, optional: true, defaultMode: 0440, items: [{key: secret, path: shared/secret}]}
{{- end }}
{{- end }}
