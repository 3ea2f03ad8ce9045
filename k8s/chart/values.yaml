# Settings without a value, such as `size: null`, are taken from the manifests in k8s/, which also explain them.

# Number of coordinators: three or five, or any number with PostgreSQL. Read "Fewer replicas" in k8s/README.md before you reduce it.
replicas: null
image:
  repository: zephyrfs/coordinator
  # Default: the version of the chart.
  tag: null
  pullPolicy: null
  pullSecrets: []
# Content of config.yaml, see docs/reference/configuration.md. The chart sets the data path, the cluster and TLS in environment variables,
# which take precedence. The ports cannot be changed.
config: {}
# Environment variables of the coordinators. They replace those of the chart with the same name.
env: []
# Secrets and ConfigMaps with more variables, such as `[{secretRef: {name: backup-credentials}}]`.
envFrom: []
serviceAccount:
  # An existing account for the coordinators. Default: the chart creates one.
  name: null
  # Annotations of the chart's account, for example for a role that may write backups.
  annotations: {}
# Labels of all objects and pods, and of the coordinators' pods only. They cannot replace the chart's labels.
labels: {}
podLabels: {}
nodeSelector: {}
tolerations: []
resources: null
storage:
  # To change it later, read "Larger volumes" in k8s/README.md.
  size: null
  className: null
# Run each replica on its own machine. Turn it off for tests on one machine.
separateMachines: true

# TLS and permissions. An existing cluster changes in steps: first set TLS_MODE to `optional` and AUTH_MODE to `off` in `env`.
tls:
  enabled: false
  secretName: coordinator-tls
  # Let cert-manager create and renew the certificates, also those of storage nodes, gateways and Prometheus.
  certManager: false
  # Secret with the CA of nodes that join with an invitation; see docs/guides/volunteers.md.
  nodeCaSecretName: null

# Secret with a `recovery.key` from `coordinator key create`. With it, storage nodes keep backups, and a cluster with TLS encrypts files.
# Default with TLS: coordinator-recovery. Helm creates that once, but tools that only render templates do not; see "Recovery key" in k8s/README.md.
recoveryKeySecretName: null

# Store the data in an existing PostgreSQL server. The Secret has its URL under the key `url`.
postgres:
  enabled: false
  secretName: coordinator-database

# Metrics and alerts for the Prometheus operator, and a dashboard for Grafana.
monitoring:
  enabled: false
  # Labels by which your Prometheus selects monitors and rules, such as `{release: prometheus}`.
  labels: {}
  # Namespace of Prometheus, from which it may reach the storage nodes. Default: monitoring.
  namespace: null
  # With TLS: Secret with a certificate of the role `monitor`. Default: coordinator-monitoring-tls.
  secretName: null

# Storage nodes in the same namespace.
storageNodes:
  enabled: false
  replicas: null
  # With TLS: Secret with the certificates of all nodes. Default: store-tls.
  secretName: null
  # Instead of certificates: Secret with an invitation under the key `invitation`.
  invitationSecretName: null
  env: []
  envFrom: []
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  resources: null
  storage:
    size: null
    className: null

# Gateways for browsers and S3 clients; see "Gateways" in k8s/README.md.
gateway:
  enabled: false
  # Default: 2.
  replicas: null
  # Time for which a stopping gateway lets transfers finish. Default: 120.
  shutdownSeconds: null
  # Secret with the file shared.key. Its files appear in /secrets. Default: gateway-key.
  keySecretName: null
  # Secret with a certificate for HTTPS.
  tlsSecretName: null
  env: []
  envFrom: []
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  resources: null

# A relay for invited nodes that accept no connections; see "Relay" in k8s/README.md.
relay:
  enabled: false
  # Public host name or IPv4 address of its load balancer, which the coordinators pass on to the nodes.
  host: null
  service:
    annotations: {}
    loadBalancerClass: null
  env: []
  envFrom: []
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  resources: null
