# docs/kubernetes.md explains how to install, scale, upgrade and restore.

# Number of members. Three survive the loss of one, five the loss of two. `helm upgrade` adds and removes members;
# `kubectl scale` does not change the cluster's membership.
replicas: 3

image:
  repository: quorate # prefix it with your registry: registry.example/quorate
  tag: latest # use a unique tag per build, so that Kubernetes notices an upgrade
  digest: "" # sha256:…; overrides the tag
  pullPolicy: IfNotPresent
imagePullSecrets: [] # [{name: my-registry}]

# Settings of `quorate serve`, the same for all members: docs/settings.md. For example
#   log-format: json
#   snapshot-entries: 50000
#   statsd: statsd.monitoring.svc:8125
#   otlp: http://collector.monitoring.svc:4318
settings: {}

encryption:
  # Authenticate and encrypt with CurveZMQ. If disabled, anyone who reaches the ports can read and change everything.
  enabled: true
  # A Secret with each member's key as PODNAME.key. Include future members: members read each other's keys only at
  # startup. If empty, the chart creates a Secret and never changes it.
  existingSecret: ""
  # Additional clients, with the public key that `quorate keys generate` prints:
  #   ann: {key: "PUBLIC KEY", roles: [client, admin]}
  clients: {}

persistence:
  enabled: true # disable only for tests: a rescheduled member would lose its data
  size: 8Gi
  storageClass: "" # empty for the default StorageClass
  accessModes: [ReadWriteOnce]
  annotations: {}

# A member holds all data in memory. The limit is sized for the default quota; see docs/operate.md#store-quota before you
# change either. There is no CPU limit: a throttled leader may lose its leadership.
resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 2Gi}

service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  enabled: true
  # Allowed sources, as in a NetworkPolicy's `from`; empty allows all. Members can always reach each other.
  clients: []
  http: # unauthenticated and unencrypted; exposes no stored data
    - namespaceSelector: {}

podDisruptionBudget:
  enabled: true

# Pod anti-affinity, which puts members on different nodes: `preferred`, `required` or `off`.
antiAffinity: preferred
topologySpreadConstraints: [] # by default, members are spread over zones as far as possible
affinity: {} # replaces `antiAffinity`
nodeSelector: {}
tolerations: []
priorityClassName: ""

serviceAccount: # for the members, which need no Kubernetes permissions
  create: true
  name: ""
  annotations: {}
jobs:
  # The account for the jobs that create keys and change the members. If empty, the chart creates accounts with only the
  # permissions that they need.
  serviceAccountName: ""
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 256Mi}

extraEnv: [] # for example a statsd daemon on each host: HOST_IP by fieldRef, and QUORATE_STATSD: $(HOST_IP):8125
extraVolumes: [] # for example with your own state machine; PYTHONPATH and `settings.machine` point to it
extraVolumeMounts: []
podAnnotations: {}
podLabels: {}
terminationGracePeriodSeconds: 30 # must exceed `stop-timeout-ms`
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

monitoring:
  serviceMonitor: # requires the Prometheus Operator, as does prometheusRule
    enabled: false
    labels: {}
    interval: 15s
  prometheusRule:
    enabled: false
    labels: {}
  dashboard: # a ConfigMap, which Grafana's sidecar discovers by its label
    enabled: false
    labels: {grafana_dashboard: "1"}

# The tool that uploads and downloads backups. The default works with S3 and S3-compatible stores.
transfer:
  image: docker.io/amazon/aws-cli:2.22.35
  upload: aws s3 cp /backup/quorate.backup "$TO/$(date -u +%Y-%m-%dT%H%M%SZ).backup"
  download: aws s3 cp "$FROM" /backup/quorate.backup
  env: [] # [{name: AWS_REGION, value: eu-central-1}, {name: AWS_ENDPOINT_URL, value: "https://s3.example"}]
  secret: "" # a Secret whose entries become environment variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY
  serviceAccountName: "" # instead of a Secret, a service account with access to the store

backup:
  enabled: false
  schedule: "0 3 * * *"
  to: "" # s3://bucket/folder
  member: 0 # ordinal of the member to back up; the job runs on its node

# Bootstrap a new cluster from a backup. Applies only to `helm install`. Argo CD treats every sync as an install, so
# remove this after the first sync.
restore:
  from: "" # s3://bucket/folder/2026-01-31T030000Z.backup
  gap: 100000000 # docs/backup.md#revisions-are-never-reused

nameOverride: ""
fullnameOverride: ""
