# Three nodes without authentication that only their namespace reaches, and a daily backup.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [nodes.yaml, network.yaml, backup.yaml]
