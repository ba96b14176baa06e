# The first replica of a restored cluster, for tickets.yaml: docs/deploy.md#start-again-from-a-backup
apiVersion: v1
kind: Pod
metadata:
  name: seed
  labels: {app: tickets}
spec:
  terminationGracePeriodSeconds: 60
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: tickets
      image: registry.example/tickets:1
      command:
        - sh
        - -c
        - until test -d "$QUORATE_DATA_DIR"; do sleep 1; done; exec python3 -m uvicorn tickets:app --host=
      env:
        - {name: QUORATE_DATA_DIR, value: /var/lib/quorate/new/seed}
      envFrom:
        - configMapRef: {name: tickets}
        - secretRef: {name: tickets}
      readinessProbe:
        httpGet: {path: /readyz, port: 8000}
        periodSeconds: 2
      lifecycle:
        preStop:
          exec: {command: [sleep, "5"]}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/quorate}
  volumes:
    - {name: data, emptyDir: {}}
