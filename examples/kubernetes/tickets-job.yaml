# A one-off command beside tickets.yaml: docs/deploy.md#migrations-and-other-commands
apiVersion: batch/v1
kind: Job
metadata:
  name: tickets-job
spec:
  backoffLimit: 0
  template: # without the replicas' label, so that no Service lists it
    spec:
      restartPolicy: Never
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: job
          image: registry.example/tickets:1
          command: [python3, -m, tickets]
          env:
            - {name: QUORATE_GUEST, value: "1"}
          envFrom:
            - configMapRef: {name: tickets}
            - secretRef: {name: tickets}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
