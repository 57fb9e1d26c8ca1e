# Copy this directory, edit this file, and run: kubectl apply -k DIRECTORY
# See docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [base] # [tls] for TLS and authentication
# components: [follow] # a continuous backup; [one-host] for kind or minikube
images:
- {name: kvd, newName: kvd, newTag: 0.9.0} # the image of ops/Containerfile, in your registry
replicas:
- {name: kvd, count: 3} # run `kvctl node add` or `kvctl node remove` before you change it
