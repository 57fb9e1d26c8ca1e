apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: kvd-backup}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: kvd-backup}
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that hangs, or is never scheduled, must not block the next day's backup.
      activeDeadlineSeconds: 72000
      template:
        # With the nodes' label, this pod would count for their Service and disruption budget.
        metadata: {labels: {app: kvd-backup}}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          containers:
          - name: backup
            image: kvd
            imagePullPolicy: IfNotPresent
            env:
            - {name: KVCTL_ENDPOINTS, value: "kvd-0.kvd:7410,kvd-1.kvd:7410,kvd-2.kvd:7410"}
            command: [kvctl, backup, /backup/kvd/, --keep, "7", --timeout, 1m]
            securityContext:
              allowPrivilegeEscalation: false
              capabilities: {drop: [ALL]}
              readOnlyRootFilesystem: true
            # kvctl buffers up to 256 MiB of changes.
            resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 1Gi}}
            volumeMounts:
            - {name: backup, mountPath: /backup}
          volumes:
          - {name: backup, persistentVolumeClaim: {claimName: kvd-backup}}
