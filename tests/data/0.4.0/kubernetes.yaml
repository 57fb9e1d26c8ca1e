apiVersion: v1
kind: Service
metadata: {name: kvd}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: kvd}
  ports: [{name: client, port: 7410}, {name: peer, port: 7411}, {name: http, port: 7412}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: kvd}
spec:
  serviceName: kvd
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: kvd}}
  template:
    metadata: {labels: {app: kvd}}
    spec:
      terminationGracePeriodSeconds: 120
      securityContext: {runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001, fsGroupChangePolicy: OnRootMismatch}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - {labelSelector: {matchLabels: {app: kvd}}, topologyKey: kubernetes.io/hostname}
      containers:
      - name: kvd
        image: kvd                     # the image above, in your registry
        command:
        - sh
        - -c
        - |
          d=kvd.default.svc.cluster.local
          if [ -f /join/$HOSTNAME ]; then
            set -- --join "$(cat /join/$HOSTNAME)"
          else
            set -- --initial-cluster 1=kvd-0.$d:7410:7411,2=kvd-1.$d:7410:7411,3=kvd-2.$d:7410:7411
          fi
          exec kvd --id $((${HOSTNAME##*-} + 1)) "$@" --data-dir /data/kvd --insecure \
            --listen 0.0.0.0:7410 --peer 0.0.0.0:7411 --http 0.0.0.0:7412 \
            --allowed-hosts kvd,kvd.default,kvd.default.svc,$d
        resources: {requests: {memory: 1Gi}, limits: {memory: 1Gi}}
        startupProbe: {httpGet: {path: /livez, port: 7412}, failureThreshold: 360, periodSeconds: 5}
        livenessProbe: {httpGet: {path: /livez, port: 7412}, failureThreshold: 6}
        readinessProbe: {httpGet: {path: /readyz, port: 7412}, periodSeconds: 2}
        volumeMounts: [{name: data, mountPath: /data}, {name: join, mountPath: /join}]
      volumes:
      - {name: join, secret: {secretName: kvd-join, optional: true}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: kvd}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: kvd}}}
