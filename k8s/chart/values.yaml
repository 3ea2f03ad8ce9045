# Settings without a value, such as `size: null`, are taken from the manifests in k8s/, which also explain them.

# Number of coordinators: three or five, or any number with PostgreSQL. Read "Fewer replicas" in k8s/README.md before you reduce it.
replicas: null
image:
  repository: zephyrfs/coordinator
  # Default: the version of the chart.
  tag: null
  pullPolicy: null
  pullSecrets: []
# Content of config.yaml, see docs/configuration.md.
config: {}
# Environment variables of the coordinators. They replace those of the chart with the same name.
env: []
resources: null
storage:
  size: null
  className: null
# Run each replica on its own machine. Turn it off for tests on one machine.
separateMachines: true

# TLS and permissions. An existing cluster changes in steps: first set TLS_MODE to `optional` and AUTH_MODE to `off` in `env`.
tls:
  enabled: false
  secretName: coordinator-tls
  # Let cert-manager create and renew the certificate.
  certManager: false
  # Set it to false unless clients or storage nodes older than 0.13 are in use; see docs/security.md.
  legacyNodeAccess: true

# Store the data in an existing PostgreSQL server. The Secret has its URL under the key `url`.
postgres:
  enabled: false
  secretName: coordinator-database

# Metrics and alerts for the Prometheus operator, and a dashboard for Grafana.
monitoring:
  enabled: false

# Storage nodes in the same namespace. With TLS, install them separately, because each needs its own certificate.
storageNodes:
  enabled: false
  replicas: null
  env: []
  resources: null
  storage:
    size: null
    className: null
