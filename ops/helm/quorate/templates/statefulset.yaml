{{- $name := include "quorate.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  serviceName: {{ $name }}-members
  replicas: {{ int .Values.replicas }}
  podManagementPolicy: Parallel # no member is ready before a majority runs; updates still go one by one
  {{- with .Values.updateStrategy }}
  updateStrategy:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "quorate.selector" . | nindent 6 }}
      app.kubernetes.io/component: member
  template:
    metadata:
      labels:
        {{- include "quorate.podLabels" (list . "member") | nindent 8 }}
      annotations:
        {{- /* An annotation, so that a change never reaches a running pod. */}}
        quorate/settings: {{ include "quorate.settings" . | quote }}
        {{- if .Values.diagnosticMode }}
        quorate/diagnostic: "true"
        {{- end }}
        {{- with mergeOverwrite (dict "kubectl.kubernetes.io/default-container" "quorate") (.Values.podAnnotations | default dict) }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      serviceAccountName: {{ include "quorate.account" . | quote }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      {{- if .Values.affinity }}
      affinity:
        {{- toYaml .Values.affinity | nindent 8 }}
      {{- else if ne .Values.antiAffinity "off" }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "quorate.selector" . | nindent 18 }}
                  app.kubernetes.io/component: member
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "quorate.selector" . | nindent 20 }}
                    app.kubernetes.io/component: member
          {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- if .Values.topologySpreadConstraints }}
        {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "quorate.selector" . | nindent 14 }}
              app.kubernetes.io/component: member
        {{- end }}
      {{- with .Values.initContainers }}
      initContainers:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: quorate
          image: {{ include "quorate.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if .Values.diagnosticMode }}
          command: [python3, -c, "import signal; signal.signal(signal.SIGTERM, lambda *_: None); signal.pause()"]
          {{- else }}
          args: [serve]
          {{- end }}
          env:
            - {name: QUORATE_CONFIG, value: /etc/quorate/quorate.toml}
            - {name: QUORATE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: QUORATE_DATA_DIR, value: /var/lib/quorate/members/$(QUORATE_NAME)}
            - {name: QUORATE_ADVERTISE, value: "$(QUORATE_NAME).{{ include "quorate.domain" . }}:7101"}
            {{- include "quorate.state" (list . "QUORATE_PEERS" "peers" false) | nindent 12 }}
            {{- include "quorate.state" (list . "QUORATE_JOIN" "join" false) | nindent 12 }}
            {{- if .Values.encryption.enabled }}
            {{- include "quorate.state" (list . "QUORATE_SECRET_FILE" "secret-file" true) | nindent 12 }}
            - {name: QUORATE_ALLOW_LIST, value: /etc/quorate/allowed}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: members, containerPort: 7101}
            - {name: clients, containerPort: 7201}
            - {name: http, containerPort: 7301}
          {{- if not .Values.diagnosticMode }}
          startupProbe: # the ports open only once the log is read
            httpGet: {path: /livez, port: http}
            {{- include "quorate.override" (list (dict "periodSeconds" 2 "timeoutSeconds" 2 "failureThreshold" 900) (.Values.probes).startup) | nindent 12 }}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            {{- include "quorate.override" (list (dict "periodSeconds" 10 "timeoutSeconds" 5 "failureThreshold" 6) (.Values.probes).liveness) | nindent 12 }}
          {{- end }}
          readinessProbe: # passes once the member has caught up; only then is the next one updated
            httpGet: {path: /readyz, port: http}
            {{- include "quorate.override" (list (dict "periodSeconds" 2 "timeoutSeconds" 2 "failureThreshold" 3) (.Values.probes).readiness) | nindent 12 }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          {{- include "quorate.confined" . | nindent 10 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: settings, mountPath: /etc/quorate, readOnly: true}
            {{- if .Values.encryption.enabled }}
            - {name: keys, mountPath: /run/quorate/shared, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: settings
          projected:
            sources:
              - downwardAPI: {items: [{path: quorate.toml, fieldRef: {fieldPath: "metadata.annotations['quorate/settings']"}}]}
              - configMap: {name: {{ $name }}-cluster, items: [{key: allowed, path: allowed}]}
        {{- if .Values.encryption.enabled }}
        - name: keys # by this name, the hook of this chart and of the previous one knows an encrypted pod
          secret: {secretName: {{ include "quorate.secret" . | quote }}, optional: true, defaultMode: 0440, items: [{key: secret, path: secret}]}
        {{- end }}
        {{- if not .Values.persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      {{- include "quorate.claim" . | nindent 6 }}
  {{- end }}
