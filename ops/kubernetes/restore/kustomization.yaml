# For a rebuild: a new cluster refuses clients until `kvctl restore` has finished.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: StatefulSet, name: kvd}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --initial-cluster-state=restore}
