# Three nodes without authentication, and a daily backup.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [nodes.yaml, backup.yaml]
