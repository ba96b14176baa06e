{{- if (.Values.gateway).enabled }}
{{- if not .Values.encryption.enabled }}{{ fail "gateway.enabled needs encryption.enabled, because callers authenticate with tokens" }}{{ end }}
{{- $gateway := .Values.gateway }}
{{- $name := include "quorate.name" . }}
{{- $host := printf "%s-gateway.%s" $name .Release.Namespace }}
{{- $hosts := list (print $name "-gateway") $host (print $host ".svc") (print $host ".svc.cluster.local") }}
{{- $selector := printf "%s\napp.kubernetes.io/component: gateway" (include "quorate.selector" .) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "quorate.metadata" (list . "-gateway") | nindent 2 }}
spec:
  replicas: {{ $gateway.replicas | default 2 | int }}
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "quorate.podLabels" (list . "gateway") | nindent 8 }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- $selector | nindent 14 }}
      containers:
        - name: gateway
          image: {{ include "quorate.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - gateway
            - --listen=[::]:7401
            - --tls-cert=/run/tls/tls.crt
            - --tls-key=/run/tls/tls.key
            - --require-token # so it needs no credentials of its own
            {{- range concat $hosts ($gateway.allowHosts | default list) }}
            - {{ print "--allow-host=" . | replace "$" "$$" | quote }}
            {{- end }}
            {{- range $gateway.allowOrigins }}
            - {{ print "--allow-origin=" . | replace "$" "$$" | quote }}
            {{- end }}
          env:
            - name: QUORATE_ENDPOINTS
              valueFrom: {configMapKeyRef: {name: {{ print $name "-client" | quote }}, key: QUORATE_ENDPOINTS}}
          ports:
            - {name: https, containerPort: 7401}
          # The probes do not ask the cluster. Without a quorum, callers get status 503.
          startupProbe:
            tcpSocket: {port: https}
            periodSeconds: 2
            failureThreshold: 90
          readinessProbe:
            tcpSocket: {port: https}
          livenessProbe: # the kernel accepts connections for a stalled process, but completes no TLS handshake
            exec:
              command: [python3, -c, "import ssl; ssl.get_server_certificate(('127.0.0.1', 7401), timeout=10)"]
            periodSeconds: 30
            timeoutSeconds: 15
          lifecycle:
            preStop: # keep serving until the Service has dropped this pod
              exec: {command: [sleep, "5"]}
          resources:
            {{- toYaml ($gateway.resources | default dict) | nindent 12 }}
          {{- include "quorate.confined" . | nindent 10 }}
          volumeMounts:
            - {name: tls, mountPath: /run/tls, readOnly: true}
      volumes:
        - name: tls
          secret:
            secretName: {{ required "gateway.tlsSecret must name a Secret with tls.crt and tls.key" $gateway.tlsSecret | quote }}
            defaultMode: 0440
---
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list . "-gateway") | nindent 2 }}
  {{- with ($gateway.service).annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ ($gateway.service).type | default "ClusterIP" }}
  selector:
    {{- $selector | nindent 4 }}
  ports:
    - {name: https, port: 443, targetPort: https, appProtocol: https}
{{- if .Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "quorate.metadata" (list . "-gateway") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
{{- end }}
{{- end }}
