# examples/web/tickets.py as a Deployment without disks: docs/deploy.md#a-deployment
apiVersion: v1
kind: ConfigMap
metadata:
  name: tickets
data:
  QUORATE_DISCOVER: tickets-members:7101
  QUORATE_REPLICAS: "3" # the voters, however many pods run
  QUORATE_BUCKET: s3://my-bucket/tickets # keeps the state while no pod runs
  QUORATE_DATA_DIR: /var/lib/quorate/member # any user may write to the top of an emptyDir
---
apiVersion: v1
kind: Service
metadata:
  name: tickets-members
spec:
  clusterIP: None # the name resolves to every pod
  publishNotReadyAddresses: true # members must find each other before they can be ready
  selector: {app: tickets}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tickets
spec:
  replicas: 3
  strategy: # Recreate keeps the state too, but the service is down meanwhile
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: tickets}
  template:
    metadata:
      labels: {app: tickets}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60 # for preStop, requests, and the handover or the last backup
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints: # a node that fails with two of three voters takes the majority with it
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor # so that a drain can finish
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {app: tickets}
      containers:
        - name: tickets
          image: registry.example/tickets:1
          command: [python3, -m, uvicorn, "tickets:app", --host=, --timeout-graceful-shutdown=10]
          envFrom:
            - configMapRef: {name: tickets}
            - secretRef: {name: tickets}
            - secretRef: {name: tickets-bucket}
          startupProbe: # uvicorn listens once the member has caught up
            tcpSocket: {port: 8000}
            periodSeconds: 2
            failureThreshold: 43200 # a day, since it may be waiting for a command or the bucket
          livenessProbe:
            httpGet: {path: /livez, port: 8000}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: 8000}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop: # keep serving until the Service has dropped this pod
              exec: {command: [sleep, "5"]}
          resources: # no CPU limit: a throttled leader may lose its leadership
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: tmp, mountPath: /tmp} # the root is read-only, and servers such as gunicorn need temporary files
      volumes:
        - {name: data, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
---
apiVersion: v1
kind: Service
metadata:
  name: tickets
spec:
  selector: {app: tickets}
  ports:
    - {name: web, port: 80, targetPort: 8000}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tickets
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: tickets}
