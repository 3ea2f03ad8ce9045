# An authority only for this cluster: a certificate of another application must not be accepted.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: coordinator-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: coordinator-ca
spec:
  isCA: true
  commonName: ZephyrFS
  secretName: coordinator-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    # Since cert-manager 1.18, a renewal makes a new key by default. No replica or node would trust that.
    rotationPolicy: Never
  issuerRef:
    name: coordinator-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: coordinator-ca
spec:
  ca:
    secretName: coordinator-ca
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: coordinator
spec:
  secretName: coordinator-tls
  commonName: coordinator
  subject:
    organizations: ["zephyrfs:replica"]
  duration: 2160h
  renewBefore: 720h
  usages: [digital signature, server auth, client auth]
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
  dnsNames:
    - localhost
    - coordinator
    - coordinator.zephyrfs
    - coordinator.zephyrfs.svc
    - coordinator-peers
    - "*.coordinator-peers.zephyrfs.svc"
  issuerRef:
    name: coordinator-ca
