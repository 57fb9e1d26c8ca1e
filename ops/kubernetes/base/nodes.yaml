apiVersion: v1
kind: Service
metadata: {name: kvd}
spec:
  clusterIP: None
  # The nodes must resolve each other's names before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app: kvd}
  ports: [{name: client, port: 7410}, {name: peer, port: 7411}, {name: http, port: 7412}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: kvd}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: kvd}}}
---
# serviceName, podManagementPolicy, selector and volumeClaimTemplates are immutable. If they
# change here, existing clusters cannot apply this file.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: kvd}
spec:
  serviceName: kvd
  replicas: 3
  # One node of three never becomes ready, so the pods cannot start in order.
  podManagementPolicy: Parallel
  # RollingUpdate would stop a pod while one with a lower ordinal is unready; rollout.sh
  # replaces the pods instead. The null removes the default from an existing StatefulSet.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector: {matchLabels: {app: kvd}}
  template:
    metadata: {labels: {app: kvd}}
    spec:
      terminationGracePeriodSeconds: 120 # a clean shutdown, even on a slow disk
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # The default runs chmod at every mount, which after a crash looks like a rollback.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - {labelSelector: {matchLabels: {app: kvd}}, topologyKey: kubernetes.io/hostname}
      topologySpreadConstraints:
      - labelSelector: {matchLabels: {app: kvd}}
        topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
      containers:
      - name: kvd
        image: kvd
        imagePullPolicy: IfNotPresent
        env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
        - {name: CLUSTER_DOMAIN, value: cluster.local}
        - {name: TMPDIR, value: /tmp}
        command:
        - sh
        - -ec
        - |
          is_offline() { [ -e /offline/all ] || [ -e /offline/$POD ]; }
          if is_offline; then
            echo "kvd is kept stopped; to start it, run: kubectl delete configmap kvd-offline"
            trap 'exit 0' TERM
            while is_offline; do sleep 1; done
          fi
          if [ -d /tls ]; then
            # Links, unlike copies, follow renewed certificates.
            mkdir -p /tmp/tls
            ln -sf /tls/ca.crt /tmp/tls/ca.crt
            ln -sf /tls/$POD.crt /tmp/tls/tls.crt
            ln -sf /tls/$POD.key /tmp/tls/tls.key
          fi
          d=kvd.$NAMESPACE.svc.$CLUSTER_DOMAIN
          if [ -f /join/$POD ]; then
            # A Secret that was copied from another namespace has that namespace's addresses.
            set -- --join "$(cut -d@ -f1 /join/$POD)@kvd-0.$d:7411,kvd-1.$d:7411,kvd-2.$d:7411" "$@"
          else
            set -- --id $((${POD##*-} + 1)) \
              --initial-cluster 1=kvd-0.$d:7410:7411,2=kvd-1.$d:7410:7411,3=kvd-2.$d:7410:7411 "$@"
          fi
          # [::] serves both families, but cannot be opened on a kernel without IPv6.
          case $POD_IPS in
            *:*) any='[::]' ;;
            *) any=0.0.0.0 ;;
          esac
          exec kvd --data-dir /data/kvd --advertise $POD.$d \
            --listen "$any:7410" --peer "$any:7411" --http "$any:7412" \
            --allowed-hosts kvd,kvd.$NAMESPACE,kvd.$NAMESPACE.svc,$d${ALLOWED_HOSTS:+,$ALLOWED_HOSTS} "$@"
        - kvd
        args: [--insecure]
        ports:
        - {name: client, containerPort: 7410}
        - {name: peer, containerPort: 7411}
        - {name: http, containerPort: 7412}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
          readOnlyRootFilesystem: true
        # kvd sizes itself by the limit, and a pod that exceeds its request is evicted first.
        # There is no CPU limit, because a throttled leader loses its leadership.
        resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {memory: 1Gi}}
        # The ports open only after the data is loaded.
        startupProbe: {httpGet: {path: /livez, port: 7412}, failureThreshold: 360, periodSeconds: 5}
        livenessProbe: {httpGet: {path: /livez, port: 7412}, failureThreshold: 6}
        readinessProbe: {httpGet: {path: /readyz, port: 7412}, periodSeconds: 2}
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: join, mountPath: /join}
        - {name: offline, mountPath: /offline}
        - {name: tmp, mountPath: /tmp}
      volumes:
      - {name: join, secret: {secretName: kvd-join, optional: true}}
      - {name: offline, configMap: {name: kvd-offline, optional: true}}
      - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}
