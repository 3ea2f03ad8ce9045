apiVersion: apps/v1
kind: Deployment
metadata:
  name: coordinator
spec:
  template:
    spec:
      containers:
        - name: coordinator
          env:
            # In an existing service, apply `optional` without AUTH_MODE first.
            - name: TLS_MODE
              value: required
            - name: AUTH_MODE
              value: enforce
            - name: TLS_CERT_FILE
              value: /tls/tls.crt
            - name: TLS_KEY_FILE
              value: /tls/tls.key
            - name: TLS_CA_FILE
              value: /tls/ca.crt
            # For commands with `kubectl exec`.
            - name: COORDINATOR_ENDPOINT
              value: https://localhost:8090
            - name: COORDINATOR_CA_FILE
              value: /tls/ca.crt
            - name: COORDINATOR_CERT_FILE
              value: /tls/tls.crt
            - name: COORDINATOR_KEY_FILE
              value: /tls/tls.key
          volumeMounts:
            - name: tls
              mountPath: /tls
              readOnly: true
      volumes:
        # Kubernetes updates the files when the Secret changes, and the replicas use them without a restart.
        - name: tls
          secret:
            secretName: coordinator-tls
            defaultMode: 0440
