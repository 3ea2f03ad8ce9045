# gRPC and REST: from everywhere, because callers need credentials, and storage nodes may run anywhere.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: coordinator-clients
  labels:
    app.kubernetes.io/name: coordinator
    app.kubernetes.io/part-of: zephyrfs
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: coordinator
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 8080
        - port: 8090
