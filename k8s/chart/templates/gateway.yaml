{{- /* Gateways exist only in the chart. Their pods are protected like those of storage nodes. */ -}}
{{- if (.Values.gateway).enabled -}}
{{- $values := .Values.gateway -}}
{{- $selector := dict "app.kubernetes.io/name" "gateway" -}}
{{- $product := dict "app.kubernetes.io/part-of" "zephyrfs" -}}
{{- $labels := merge dict $selector $product (.Values.labels | default dict) -}}
{{- $deployment := include "zephyrfs.gateway" . | fromYaml -}}
{{- $_ := set $deployment.metadata "labels" $labels -}}
{{- include "zephyrfs.setWorkload" (dict "workload" $deployment "values" $values "image" .Values.image "version" .Chart.AppVersion "labels" $product "extraLabels" .Values.labels) -}}
{{ toYaml $deployment }}
---
apiVersion: v1
kind: Service
metadata: {name: gateway, labels: {{ toJson $labels }}}
spec:
  selector: {{ toJson $selector }}
  ipFamilyPolicy: PreferDualStack
  ports:
    - {name: files, port: 8070}
    - {name: s3, port: 8071}
    - {name: metrics, port: 8072}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: gateway, labels: {{ toJson $labels }}}
spec:
  maxUnavailable: 1
  # Without a coordinator no gateway is ready, which must not keep a machine from being drained.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {{ toJson $selector }}}
{{- if not .Values.tls.enabled }}
---
# Without permissions, everybody who reaches a gateway can change all files. Only pods of this namespace can.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: gateway, labels: {{ toJson $labels }}}
spec:
  podSelector: {matchLabels: {{ toJson $selector }}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {}}]
    - ports: [{port: 8072}]
{{- end }}
{{- if .Values.monitoring.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: gateway, labels: {{ merge dict $labels (.Values.monitoring.labels | default dict) | toJson }}}
spec:
  selector: {matchLabels: {{ toJson $selector }}}
  endpoints: [{port: metrics, path: /metrics, interval: 15s}]
{{- end }}
{{- end }}

{{- define "zephyrfs.gateway" -}}
{{- $values := .Values.gateway -}}
{{- $shutdown := $values.shutdownSeconds | default 120 | int -}}
{{- $store := (.Files.Get "manifests/storage/statefulset.yaml" | fromYaml).spec.template.spec -}}
apiVersion: apps/v1
kind: Deployment
metadata: {name: gateway}
spec:
  replicas: 2
  selector: {matchLabels: {app.kubernetes.io/name: gateway}}
  template:
    metadata: {labels: {app.kubernetes.io/name: gateway}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The pause before the signal counts too.
      terminationGracePeriodSeconds: {{ add $shutdown 10 }}
      # Preferred only: a cluster with one machine also works.
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: gateway}}
        {{- end }}
      securityContext: {{ toJson $store.securityContext }}
      containers:
        - name: gateway
          command: [gateway]
          env:
            - {name: COORDINATOR_ENDPOINT, value: "{{ ternary "https" "http" .Values.tls.enabled }}://coordinator.{{ .Release.Namespace }}.svc:8090"}
            - {name: GATEWAY_LISTEN, value: "[::]:8070"}
            - {name: GATEWAY_S3_LISTEN, value: "[::]:8071"}
            # Unlike the other names of the Service, this one could be mistaken for a bucket and a host.
            - {name: GATEWAY_S3_DOMAINS, value: "gateway.{{ .Release.Namespace }}"}
            - {name: GATEWAY_METRICS_LISTEN, value: "[::]:8072"}
            - {name: GATEWAY_SHUTDOWN_TIMEOUT, value: "{{ $shutdown }}s"}
            - {name: GATEWAY_KEY_FILE, value: /secrets/shared.key}
            {{- if .Values.tls.enabled }}
            - {name: COORDINATOR_CA_FILE, value: /secrets/ca.crt}
            {{- end }}
            {{- if $values.tlsSecretName }}
            - {name: GATEWAY_TLS_CERT_FILE, value: /secrets/tls.crt}
            - {name: GATEWAY_TLS_KEY_FILE, value: /secrets/tls.key}
            {{- end }}
          ports: [{containerPort: 8070}, {containerPort: 8071}, {containerPort: 8072}]
          livenessProbe: {httpGet: {path: /live, port: 8072}, initialDelaySeconds: 30, timeoutSeconds: 5}
          readinessProbe: {httpGet: {path: /ready, port: 8072}, periodSeconds: 5, timeoutSeconds: 5}
          # Requests still arrive for a moment after a pod has left the Service.
          lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}
          resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 512Mi}}
          securityContext: {{ toJson (index $store.containers 0).securityContext }}
          volumeMounts:
            - {name: spool, mountPath: /tmp}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - {name: spool, emptyDir: {}}
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: {{ $values.keySecretName | default "gateway-key" | quote }}}
              {{- if .Values.tls.enabled }}
              - secret: {name: {{ quote .Values.tls.secretName }}, items: [{key: ca.crt, path: ca.crt}]}
              {{- if .Values.tls.certManager }}
              # The gateway looks for these names beside ca.crt.
              - secret:
                  name: gateway-credential
                  items: [{key: tls.crt, path: gateway-credential.crt}, {key: tls.key, path: gateway-credential.key}]
              {{- end }}
              {{- end }}
              {{- with $values.tlsSecretName }}
              - secret: {name: {{ quote . }}, items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]}
              {{- end }}
{{- end }}
