# Three storage nodes with TLS. The Secret `store-tls` has their certificates; see README.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../storage
patches:
  - path: tls.yaml
