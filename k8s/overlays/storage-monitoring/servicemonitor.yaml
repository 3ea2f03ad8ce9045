apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: store
  labels:
    app.kubernetes.io/name: store
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: store
  endpoints:
    - port: chunks
      path: /metrics
      interval: 15s
