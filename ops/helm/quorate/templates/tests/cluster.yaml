{{- /*
`helm test` checks, with the credentials that programs get, that the cluster commits a write and that every member
is ready. The write is a lease of one second, which works beside any state machine and touches no key.
*/}}
{{- $client := printf "%s-client" (include "quorate.name" .) }}
{{- $steps := dict "containers" (list "status" "--cluster" "--require-ready" "--timeout=20") }}
{{- $_ := set $steps "initContainers" (list "lease" "grant" "1" "--timeout=30") }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list . "-test") | nindent 2 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  template:
    metadata:
      labels:
        {{- include "quorate.podLabels" (list . "test") | nindent 8 }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      restartPolicy: Never
      {{- range $kind, $args := $steps }}
      {{ $kind }}:
        - name: {{ first $args }}
          image: {{ include "quorate.image" $ }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args: {{ toJson $args }}
          envFrom:
            - configMapRef: {name: {{ quote $client }}}
          resources:
            {{- toYaml $.Values.jobs.resources | nindent 12 }}
          {{- include "quorate.confined" $ | nindent 10 }}
          {{- if $.Values.encryption.enabled }}
          volumeMounts:
            - {name: key, mountPath: /etc/quorate, readOnly: true}
          {{- end }}
      {{- end }}
      {{- if .Values.encryption.enabled }}
      volumes:
        - name: key
          secret: {secretName: {{ quote $client }}, defaultMode: 0440}
      {{- end }}
