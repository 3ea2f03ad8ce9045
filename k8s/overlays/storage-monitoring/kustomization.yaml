# Three storage nodes with metrics. Their alerts are in `monitoring`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../storage
  - servicemonitor.yaml
  - networkpolicy.yaml
