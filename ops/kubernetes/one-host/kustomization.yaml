# For trials on kind or minikube: all nodes may share a host, whose failure then stops them all.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: StatefulSet, name: kvd}
  patch: |
    - {op: remove, path: /spec/template/spec/affinity}
    - {op: replace, path: /spec/template/spec/containers/0/resources, value: {requests: {cpu: 100m}, limits: {memory: 256Mi}}}
