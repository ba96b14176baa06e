# examples/web/service.py as a StatefulSet whose replicas are the cluster: docs/deploy.md#a-statefulset
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: flags
spec: # no `replicas`: use `kubectl scale`, so that applying this again never stops a voter
  serviceName: flags-members
  podManagementPolicy: Parallel # no replica is ready until a majority runs; updates still go one at a time
  selector:
    matchLabels: {app: flags}
  template:
    metadata:
      labels: {app: flags}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60 # for preStop, requests, jobs, and the handover or the last backup
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: flags}
      containers:
        - name: flags
          image: registry.example/flags:1
          command: [python3, -m, uvicorn, "service:app", --host=, --port=8000, --timeout-graceful-shutdown=10]
          env:
            - name: QUORATE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: QUORATE_DISCOVER, value: "flags-members:7101"}
            - {name: QUORATE_REPLICAS, value: "3"} # the voters, however many pods run
            - {name: QUORATE_BUCKET, value: "s3://my-bucket/flags"} # for backups
            - {name: QUORATE_ADVERTISE, value: "$(QUORATE_NAME).flags-members:7101"}
            - {name: QUORATE_DATA_DIR, value: /var/lib/quorate/member}
            - {name: QUORATE_SECRET_FILE, value: /run/quorate/secret}
            - {name: QUORATE_HTTP, value: "[::]:7301"} # for probes and metrics
            - {name: QUORATE_HTTP_HOSTS, value: $(QUORATE_NAME).flags-members}
          envFrom:
            - secretRef: {name: flags-bucket}
          ports:
            - {name: web, containerPort: 8000}
            - {name: member-http, containerPort: 7301}
          startupProbe: # uvicorn listens once the member has caught up
            tcpSocket: {port: web}
            periodSeconds: 2
            failureThreshold: 43200 # a day, since it may be waiting for a command or the bucket
          livenessProbe: # a member that has failed closes this port
            httpGet: {path: /livez, port: member-http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe: # an update waits for each replica to catch up
            httpGet: {path: /readyz, port: member-http}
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
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: secret, mountPath: /run/quorate, readOnly: true} # not by subPath, which is never updated
            - {name: tmp, mountPath: /tmp} # the root is read-only
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: secret
          secret: {secretName: flags, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 8Gi}
---
# Gives each replica a stable name. Members must find each other before they can be ready.
apiVersion: v1
kind: Service
metadata:
  name: flags-members
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: flags}
---
apiVersion: v1
kind: Service
metadata:
  name: flags
spec:
  selector: {app: flags}
  ports:
    - {name: web, port: 80, targetPort: web}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: flags
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: flags}
