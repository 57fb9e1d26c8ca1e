# Unlike a Deployment, a StatefulSet never starts a pod before its predecessor has ended, and
# its claim outlives `kubectl delete -k`.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: kvd-backup-follow}
spec:
  serviceName: kvd-backup-follow # No such Service exists, because the pod has no ports.
  replicas: 1
  # With the default, a pod that is not ready would block the update that corrects it.
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: kvd-backup-follow}}
  template:
    metadata:
      labels: {app: kvd-backup-follow}
      annotations: {kubectl.kubernetes.io/default-container: shell}
    spec:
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
        env: [] # from kustomization.yaml
        command: [kvctl, backup, /backup/kvd/, --follow]
        args: [--keep-for, 7d]
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
          readOnlyRootFilesystem: true
        # kvctl buffers up to 256 MiB of changes.
        resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 1Gi}}
        volumeMounts:
        - {name: backup, mountPath: /backup}
        - {name: login, mountPath: /login}
      # For `kubectl exec`. The first container keeps exiting once the cluster is lost or
      # replaced, which is when the files are needed.
      - name: shell
        image: kvd
        imagePullPolicy: IfNotPresent
        env: [] # from kustomization.yaml
        command: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
          readOnlyRootFilesystem: true
        resources: {requests: {cpu: 10m, memory: 16Mi}, limits: {memory: 1Gi}}
        volumeMounts:
        - {name: backup, mountPath: /backup}
        - {name: login, mountPath: /login}
      volumes:
      # Optional, because only the variant tls has it.
      - {name: login, secret: {secretName: kvd-login, defaultMode: 0440, optional: true}}
  volumeClaimTemplates:
  - metadata: {name: backup}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}
