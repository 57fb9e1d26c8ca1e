# The base with TLS and authentication. docs/kubernetes.md creates the two Secrets.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../base]
patches:
- target: {kind: StatefulSet, name: kvd}
  patch: |
    - op: replace
      path: /spec/template/spec/containers/0/args
      value: [--tls, /tmp/tls]
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value: {name: KVCTL_CONTEXT, value: /login}
    - op: add
      path: /spec/template/spec/containers/0/volumeMounts/-
      value: {name: tls, mountPath: /tls}
    - op: add
      path: /spec/template/spec/containers/0/volumeMounts/-
      value: {name: login, mountPath: /login}
    - op: add
      path: /spec/template/spec/volumes/-
      value: {name: tls, secret: {secretName: kvd-tls, defaultMode: 0440}}
    # Optional, because its user can only be added once the cluster runs.
    - op: add
      path: /spec/template/spec/volumes/-
      value: {name: login, secret: {secretName: kvd-login, defaultMode: 0440, optional: true}}
- target: {kind: CronJob, name: kvd-backup}
  patch: |
    - op: replace
      path: /spec/jobTemplate/spec/template/spec/containers/0/env
      value: [{name: KVCTL_CONTEXT, value: /login}]
    - op: add
      path: /spec/jobTemplate/spec/template/spec/containers/0/volumeMounts/-
      value: {name: login, mountPath: /login}
    - op: add
      path: /spec/jobTemplate/spec/template/spec/volumes/-
      value: {name: login, secret: {secretName: kvd-login, defaultMode: 0440}}
