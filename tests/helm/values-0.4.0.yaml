# The defaults of chart 0.4.0, which `helm upgrade --reuse-values` puts in place of today's.
replicas: 3
image:
  repository: quorate
  tag: latest
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
settings: {}
encryption:
  enabled: true
  existingSecret: ""
  sharedSecret: auto
  clients: {}
persistence:
  enabled: true
  size: 8Gi
  storageClass: ""
  accessModes: [ReadWriteOnce]
  annotations: {}
resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 2Gi}
quota: ""
diagnosticMode: false
service:
  type: ClusterIP
  annotations: {}
networkPolicy:
  enabled: true
  clients: []
  gateway: []
  http:
    - namespaceSelector: {}
podDisruptionBudget:
  enabled: true
antiAffinity: preferred
topologySpreadConstraints: []
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccount:
  create: true
  name: ""
  annotations: {}
jobs:
  serviceAccountName: ""
  checkMachine: true
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 256Mi}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
initContainers: []
sidecars: []
commonLabels: {}
podAnnotations: {}
podLabels: {}
terminationGracePeriodSeconds: 30
updateStrategy: {}
probes:
  startup: {}
  liveness: {}
  readiness: {}
securityContext: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
monitoring:
  job: ""
  serviceMonitor:
    enabled: false
    labels: {}
    interval: 15s
  prometheusRule:
    enabled: false
    labels: {}
    disabled: []
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}
transfer:
  image: docker.io/amazon/aws-cli:2.22.35
  upload: aws s3 cp /backup/quorate.backup "$TO/$(date -u +%Y-%m-%dT%H%M%SZ).backup"
  download: aws s3 cp "$FROM" /backup/quorate.backup
  env: []
  secret: ""
  serviceAccountName: ""
backup:
  enabled: false
  schedule: "0 3 * * *"
  to: ""
  deadlineSeconds: 3600
gateway:
  enabled: false
  replicas: 2
  tlsSecret: ""
  allowHosts: []
  allowOrigins: []
  service:
    type: ClusterIP
    annotations: {}
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}
restore:
  from: ""
  gap: 100000000
nameOverride: ""
fullnameOverride: ""
