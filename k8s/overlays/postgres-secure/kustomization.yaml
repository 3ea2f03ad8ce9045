# Two instances on PostgreSQL with TLS and permissions. The Secret `coordinator-tls` has their certificate; see README.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../postgres
  - networkpolicy.yaml
patches:
  - path: tls.yaml
  - path: recovery.yaml
  - path: service.yaml
