{{- /* The relay exists only in the chart. Its pod is protected like those of storage nodes. */ -}}
{{- if (.Values.relay).enabled -}}
{{- if not (and .Values.tls.enabled .Values.tls.nodeCaSecretName) -}}
{{- fail "relay.enabled needs tls.enabled and tls.nodeCaSecretName" -}}
{{- end -}}
{{- $values := .Values.relay -}}
{{- $selector := dict "app.kubernetes.io/name" "relay" -}}
{{- $product := dict "app.kubernetes.io/part-of" "zephyrfs" -}}
{{- $labels := merge dict $selector $product (.Values.labels | default dict) -}}
{{- $deployment := include "zephyrfs.relay" . | fromYaml -}}
{{- $_ := set $deployment.metadata "labels" $labels -}}
{{- include "zephyrfs.setWorkload" (dict "workload" $deployment "values" $values "image" .Values.image "version" .Chart.AppVersion "labels" $product "extraLabels" .Values.labels) -}}
{{ toYaml $deployment }}
---
apiVersion: v1
kind: Service
metadata:
  name: relay
  labels: {{ toJson $labels }}
  annotations: {{ ($values.service).annotations | default dict | toJson }}
spec:
  type: LoadBalancer
  {{- with ($values.service).loadBalancerClass }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  # Keeps the clients' addresses, by which the relay and the nodes limit them.
  externalTrafficPolicy: Local
  selector: {{ toJson $selector }}
  ports: [{name: tcp-9400, port: 9400}]
---
# A separate Service keeps the metrics off the load balancer.
apiVersion: v1
kind: Service
metadata: {name: relay-metrics, labels: {{ toJson $labels }}}
spec:
  selector: {{ toJson $selector }}
  ports: [{name: metrics, port: 8073}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: relay, labels: {{ toJson $labels }}}
spec:
  podSelector: {matchLabels: {{ toJson $selector }}}
  policyTypes: [Ingress]
  ingress:
    # Nodes and clients may be anywhere.
    - ports: [{port: 9400}]
    - from: [{namespaceSelector: {}}]
      ports: [{port: 8073}]
{{- if .Values.monitoring.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: relay, labels: {{ merge dict $labels (.Values.monitoring.labels | default dict) | toJson }}}
spec:
  selector: {matchLabels: {{ toJson $selector }}}
  endpoints: [{port: metrics, path: /metrics, interval: 15s}]
{{- end }}
{{- end }}

{{- define "zephyrfs.relay" -}}
{{- $store := (.Files.Get "manifests/storage/statefulset.yaml" | fromYaml).spec.template.spec -}}
apiVersion: apps/v1
kind: Deployment
metadata: {name: relay}
spec:
  # A client must arrive at the pod that has the node's tunnel, so two pods cannot share the Service.
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {app.kubernetes.io/name: relay}}
  template:
    metadata: {labels: {app.kubernetes.io/name: relay}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext: {{ toJson $store.securityContext }}
      containers:
        - name: relay
          command: [gateway, relay]
          env:
            - {name: COORDINATOR_ENDPOINT, value: "https://coordinator.{{ .Release.Namespace }}.svc:8090"}
            - {name: COORDINATOR_CA_FILE, value: /tls/ca.crt}
            - {name: GATEWAY_METRICS_LISTEN, value: "[::]:8073"}
          ports: [{name: tunnels, containerPort: 9400}, {name: metrics, containerPort: 8073}]
          livenessProbe: {httpGet: {path: /live, port: metrics}, initialDelaySeconds: 30, timeoutSeconds: 5}
          # Keeps succeeding while the coordinators are down, so the relay stays in its Service.
          readinessProbe: {httpGet: {path: /ready, port: metrics}, periodSeconds: 5, timeoutSeconds: 5}
          resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 512Mi}}
          securityContext: {{ toJson (index $store.containers 0).securityContext }}
          volumeMounts: [{name: ca, mountPath: /tls, readOnly: true}]
      volumes:
        - name: ca
          secret:
            secretName: {{ quote .Values.tls.secretName }}
            items: [{key: ca.crt, path: ca.crt}]
{{- end }}
