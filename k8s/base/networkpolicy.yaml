# Allowed connections to the replicas. They have no authentication and no TLS, so anyone who reaches the peer port could
# vote.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: coordinator
  labels:
    app.kubernetes.io/name: coordinator
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: coordinator
  policyTypes: [Ingress]
  ingress:
    # Raft and forwarded requests: only from replicas.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: coordinator
      ports:
        - port: 8092
    # gRPC and REST: only from this namespace, because every caller can change data. The secure overlays open them.
    - from:
        - podSelector: {}
      ports:
        - port: 8080
        - port: 8090
    # Metrics: from all pods. Probes come from the pod's own machine, which is always allowed.
    - from:
        - namespaceSelector: {}
      ports:
        - port: 8091
