# Adds the changes of the cluster of kubernetes.yaml to the repository of backup.yaml, with the same two Secrets.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: flotilla-follow
spec:
  replicas: 1 # two pods at a time, as during an update, do no harm
  selector:
    matchLabels: { app: flotilla-follow }
  template:
    metadata:
      labels: { app: flotilla-follow }
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60 # after SIGTERM it saves the last changes, for up to 20 s
      securityContext: { runAsNonRoot: true, runAsUser: 7700, runAsGroup: 7700, fsGroup: 7700 }
      containers:
        - name: follow
          image: flotilla # with the name of your registry
          args: [backup, follow, "s3://vault/shop"]
          env:
            - { name: FLOTILLA_ENDPOINT, value: "flotilla-0.flotilla:7700,flotilla-1.flotilla:7700,flotilla-2.flotilla:7700" }
            - { name: FLOTILLA_CERTS, value: /run/flotilla/backup }
            - { name: FLOTILLA_BACKUP_KEY, value: /run/flotilla/backup/backup.key }
          envFrom:
            - secretRef: { name: flotilla-s3 }
          # It holds a few change files of up to 64 MiB each, and makes a backup after a gap.
          resources:
            requests: { cpu: 500m, memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
            seccompProfile: { type: RuntimeDefault }
          volumeMounts:
            - { name: secrets, mountPath: /run/flotilla/backup, readOnly: true }
      volumes:
        - name: secrets
          secret: { secretName: flotilla-backup, defaultMode: 0440 }
