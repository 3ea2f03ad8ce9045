# Replaces the ingress rules of the base, because instances have no peer port. Outgoing connections are not restricted,
# so instances can reach PostgreSQL and DNS. If your cluster denies them by default, allow ports 5432 and 53 here.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: coordinator
spec:
  ingress:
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
