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
  # A Secret whose entry `secret` is the output of `quorate secret generate`. If empty, the chart creates one, once.
  # A new release waits until it exists.
  existingSecret: ""
  # Additional clients, with the public key that `quorate keys generate` prints:
  #   ann: {key: "PUBLIC KEY", roles: [client, admin]}
  clients: {}

persistence: # fixed after the install; docs/kubernetes.md#change-values has the way around that
  enabled: true # disable only for tests: a rescheduled member would lose its data
  size: 8Gi
  storageClass: "" # empty for the default StorageClass
  accessModes: [ReadWriteOnce]
  annotations: {}

# A member holds all data in memory. There is no CPU limit: a throttled leader may lose its leadership.
resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 2Gi}
# The store's quota, such as 512Mi: at most 5/32 of the memory limit. If empty, a new cluster gets that much, and an
# existing one keeps its quota.
quota: ""

# Stops all members, but keeps their pods running, so that you can run `quorate recover` in one.
diagnosticMode: false

service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  enabled: true
  # Allowed sources, as in a NetworkPolicy's `from`; empty allows all. Members can always reach each other.
  clients: []
  gateway: []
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
jobs: # the chart's jobs, and its controller
  # Their account. If empty, the chart creates accounts with only the permissions that they need.
  serviceAccountName: ""
  # Load `settings.machine` before each upgrade, with initContainers and extraVolumes. Disable this if those work only in
  # a member's pod.
  checkMachine: true
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 256Mi}

extraEnv: [] # for example a statsd daemon on each host: HOST_IP by fieldRef, and QUORATE_STATSD: $(HOST_IP):8125
extraVolumes: [] # for example with your own state machine; PYTHONPATH and `settings.machine` point to it
extraVolumeMounts: []
initContainers: []
sidecars: []
commonLabels: {} # for every object and pod that Helm creates
podAnnotations: {}
podLabels: {}
terminationGracePeriodSeconds: 30 # must exceed `stop-timeout-ms`
updateStrategy: {} # of the StatefulSet; by default, a rolling update
probes: # overrides, such as {periodSeconds: 5, failureThreshold: 12}
  startup: {} # every 2 s; a member has 30 minutes to read its log
  liveness: {} # every 10 s; 6 failures restart the member
  readiness: {} # every 2 s; 3 failures make it unready
securityContext: {} # overrides for containers, which have a read-only root, no capabilities and no privilege escalation
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

monitoring:
  # The `job` label of this release's metrics; empty for quorate/NAMESPACE/NAME. Set it if you scrape the pods yourself.
  job: ""
  serviceMonitor: # requires the Prometheus Operator, as does prometheusRule
    enabled: false
    labels: {}
    interval: 15s
  prometheusRule:
    enabled: false
    labels: {}
    disabled: [] # alerts to leave out: [QuorateMajorityOnOneNode]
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
  deadlineSeconds: 3600 # a job that takes longer, with its retries and the upload, is stopped and fails

# The HTTP gateway: docs/kubernetes-apps.md#http-gateway. Every request needs a token.
gateway:
  enabled: false
  replicas: 2
  tlsSecret: "" # required: a Secret of type kubernetes.io/tls
  allowHosts: [] # names under which callers reach it, besides those of its Service
  allowOrigins: [] # web pages that may call it: [https://app.example]
  service:
    type: ClusterIP
    annotations: {}
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}

# Bootstrap a new cluster from a backup. Applies only to `helm install`. Argo CD treats every sync as an install, so
# remove this after the first sync.
restore:
  from: "" # s3://bucket/folder/2026-01-31T030000Z.backup
  gap: 100000000 # docs/backup.md#revisions-are-never-reused

nameOverride: ""
fullnameOverride: ""
