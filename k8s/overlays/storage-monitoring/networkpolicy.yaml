# The port of the metrics also serves chunks, so it is open only to the Prometheus pods of one other namespace.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: store-metrics
  labels:
    app.kubernetes.io/name: store
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: store
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
          podSelector:
            matchLabels:
              app.kubernetes.io/name: prometheus
      ports:
        - port: 9000
