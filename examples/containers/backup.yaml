# Backs up the cluster of kubernetes.yaml into S3. docs/reference/backup-repository.md says how to make the two Secrets.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: flotilla-backup
spec:
  schedule: "0 */6 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 7 # the attempts span more than the 10 minutes that the lock of a killed pod lasts
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          securityContext: { runAsNonRoot: true, runAsUser: 7700, runAsGroup: 7700, fsGroup: 7700 }
          containers:
            - name: backup
              image: flotilla # with the name of your registry
              args: [backup, run, "s3://vault/shop", --keep, 14d, --keep-monthly, "6"]
              env:
                - { name: FLOTILLA_ENDPOINT, value: "flotilla-0.flotilla:7700,flotilla-1.flotilla:7700,flotilla-2.flotilla:7700" }
                - { name: FLOTILLA_CERTS, value: /run/flotilla/backup }
                - { name: FLOTILLA_BACKUP_KEY, value: /run/flotilla/backup/backup.key }
              envFrom:
                - secretRef: { name: flotilla-s3 }
              resources:
                requests: { cpu: "1", memory: 1Gi }
                limits: { memory: 1Gi }
              securityContext:
                allowPrivilegeEscalation: false
                capabilities: { drop: [ALL] }
                seccompProfile: { type: RuntimeDefault }
              volumeMounts:
                - { name: secrets, mountPath: /run/flotilla/backup, readOnly: true }
          volumes:
            - name: secrets
              secret: { secretName: flotilla-backup, defaultMode: 0440 }
