# Policies add up, so admit further clients with one of your own; see docs/kubernetes.md.
# The kubelet's probes, `kubectl exec` and `kubectl port-forward` are not subject to them.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: kvd}
spec:
  podSelector: {matchLabels: {app: kvd}}
  policyTypes: [Ingress]
  ingress:
  - from: [{podSelector: {}}] # every pod of this namespace
    ports: [{protocol: TCP, port: 7410}, {protocol: TCP, port: 7412}]
  - from: [{podSelector: {matchLabels: {app: kvd}}}]
    ports: [{protocol: TCP, port: 7411}]
