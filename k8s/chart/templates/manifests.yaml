{{- /*
Renders the manifests of k8s/, which `manifests` links to, with the values. So there is only one source of each setting.
scripts/check-manifests compares the result with that of kustomize.

`helm upgrade --reuse-values` ignores new defaults in values.yaml, so a new value must also work if it is missing.
*/ -}}
{{- $values := .Values -}}
{{- $files := .Files -}}
{{- $labels := dict "app.kubernetes.io/part-of" "zephyrfs" -}}
{{- $common := dict "image" $values.image "version" .Chart.AppVersion "labels" $labels "extraLabels" $values.labels -}}
{{- $overlay := "manifests/overlays" -}}
{{- $objects := list -}}
{{- $namespace := .Release.Namespace -}}
{{- $certManager := and $values.tls.enabled $values.tls.certManager -}}
{{- $config := deepCopy ($values.config | default dict) -}}
{{- include "zephyrfs.restoreTypes" $config -}}
{{- /* Prometheus identifies itself with a certificate, which needs TLS on the port of the metrics. */ -}}
{{- $scrapeWithTls := and $values.tls.enabled $values.monitoring.enabled -}}
{{- $healthTls := or $scrapeWithTls (eq (toString ($config.health).tls) "true") -}}
{{- $monitoringSecret := $values.monitoring.secretName | default "coordinator-monitoring-tls" -}}

{{- /* The Services, and the coordinators on Raft. */ -}}
{{- range $path, $_ := $files.Glob "manifests/base/*.yaml" -}}
{{- if ne (base $path) "kustomization.yaml" }}{{ $objects = append $objects ($files.Get $path | fromYaml) }}{{ end -}}
{{- end -}}
{{- $workload := dict -}}
{{- if $values.postgres.enabled -}}
{{- $workload = $files.Get (printf "%s/postgres/deployment.yaml" $overlay) | fromYaml -}}
{{- $kept := list $workload -}}
{{- range $objects -}}
{{- if not (or (eq .kind "StatefulSet") (eq .metadata.name "coordinator-peers")) -}}
{{- $patch := $files.Get (printf "%s/postgres/%s.yaml" $overlay (lower .kind)) | fromYaml -}}
{{- $kept = append $kept (mergeOverwrite . $patch) -}}
{{- end -}}
{{- end -}}
{{- $objects = $kept -}}
{{- else -}}
{{- range $objects }}{{ if eq .kind "StatefulSet" }}{{ $workload = . }}{{ end }}{{ end -}}
{{- end -}}
{{- $template := $workload.spec.template -}}
{{- $pod := $template.spec -}}
{{- $container := index $pod.containers 0 -}}

{{- $env := list -}}
{{- if $values.postgres.enabled -}}
{{- $reference := dict "name" $values.postgres.secretName "key" "url" -}}
{{- $env = append $env (dict "name" "DATABASE_URL" "valueFrom" (dict "secretKeyRef" $reference)) -}}
{{- else -}}
{{- with $values.replicas }}{{ $env = append $env (dict "name" "CLUSTER_REPLICAS" "value" (toString .)) }}{{ end -}}
{{- if not $values.separateMachines -}}
{{- $patch := $files.Get (printf "%s/one-node/anti-affinity.yaml" $overlay) | fromYaml -}}
{{- $preferred := $patch.spec.template.spec.affinity.podAntiAffinity.preferredDuringSchedulingIgnoredDuringExecution -}}
{{- $affinity := dict "preferredDuringSchedulingIgnoredDuringExecution" $preferred -}}
{{- $_ := set $pod "affinity" (dict "podAntiAffinity" $affinity) -}}
{{- end -}}
{{- end -}}
{{- if $values.tls.enabled -}}
{{- $objects = append $objects ($files.Get (printf "%s/secure/networkpolicy.yaml" $overlay) | fromYaml) -}}
{{- $patch := ($files.Get (printf "%s/secure/tls.yaml" $overlay) | fromYaml).spec.template.spec -}}
{{- $env = concat $env (index $patch.containers 0).env -}}
{{- $_ := set $container "volumeMounts" (concat $container.volumeMounts (index $patch.containers 0).volumeMounts) -}}
{{- range $patch.volumes }}{{ $_ := set .secret "secretName" $values.tls.secretName }}{{ end -}}
{{- $_ := set $pod "volumes" (concat $pod.volumes $patch.volumes) -}}
{{- with $values.tls.nodeCaSecretName -}}
{{- $env = append $env (dict "name" "TLS_NODE_CA_FILE" "value" "/node-ca/tls.crt") -}}
{{- $env = append $env (dict "name" "TLS_NODE_CA_KEY_FILE" "value" "/node-ca/tls.key") -}}
{{- $_ := set $container "volumeMounts" (append $container.volumeMounts (dict "name" "node-ca" "mountPath" "/node-ca" "readOnly" true)) -}}
{{- $_ := set $pod "volumes" (append $pod.volumes (dict "name" "node-ca" "secret" (dict "secretName" . "defaultMode" 0440))) -}}
{{- end -}}
{{- end -}}
{{- if ($values.relay).enabled -}}
{{- $host := required "relay.enabled needs relay.host" $values.relay.host -}}
{{- $env = append $env (dict "name" "GRPC_RELAYS" "value" (printf "%s:9400" $host)) -}}
{{- end -}}
{{- with include "zephyrfs.recoverySecret" . -}}
{{- $env = append $env (dict "name" "BACKUP_RECOVERY_KEY_FILE" "value" "/recovery/recovery.key") -}}
{{- $_ := set $container "volumeMounts" (append $container.volumeMounts (dict "name" "recovery" "mountPath" "/recovery" "readOnly" true)) -}}
{{- $_ := set $pod "volumes" (append $pod.volumes (dict "name" "recovery" "secret" (dict "secretName" . "defaultMode" 0440))) -}}
{{- if $values.postgres.enabled -}}
{{- $_ := set $container "volumeMounts" (append $container.volumeMounts (dict "name" "scratch" "mountPath" "/tmp")) -}}
{{- $_ := set $pod "volumes" (append $pod.volumes (dict "name" "scratch" "emptyDir" dict)) -}}
{{- end -}}
{{- end -}}
{{- if $scrapeWithTls -}}
{{- $_ := set $container "args" (concat ($container.args | default list) (list "--set" "health.tls=true")) -}}
{{- end -}}
{{- if $healthTls }}{{ include "zephyrfs.probeWithTls" $container }}{{ end -}}
{{- range $objects -}}
{{- if and (eq .kind "Service") (ternary $healthTls $values.tls.enabled (eq .metadata.name "coordinator-metrics")) -}}
{{- range .spec.ports }}{{ if .appProtocol }}{{ $_ := set . "appProtocol" "https" }}{{ end }}{{ end -}}
{{- end -}}
{{- if eq .kind "ServiceAccount" -}}
{{- $account := . -}}
{{- with ($values.serviceAccount).annotations }}{{ $_ := set $account.metadata "annotations" . }}{{ end -}}
{{- with ($values.serviceAccount).name -}}
{{- $_ := set $pod "serviceAccountName" . -}}
{{- $objects = without $objects $account -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- include "zephyrfs.setEnv" (dict "container" $container "env" $env) -}}
{{- include "zephyrfs.setWorkload" (merge (dict "workload" $workload "values" $values) $common) -}}

{{- with $config -}}
{{- $text := toYaml . -}}
{{- /* Replicas read the file only when they start. */ -}}
{{- $_ := set $template.metadata "annotations" (dict "checksum/config" (sha256sum $text)) -}}
{{- $metadata := dict "name" "coordinator-config" -}}
{{- $data := dict "config.yaml" $text -}}
{{- $objects = append $objects (dict "apiVersion" "v1" "kind" "ConfigMap" "metadata" $metadata "data" $data) -}}
{{- end -}}

{{- /* Certificates that cert-manager issues in addition to that of the coordinators. */ -}}
{{- $identities := list -}}
{{- if ($values.gateway).enabled -}}
{{- $identities = append $identities (dict "name" "gateway-credential" "role" "gateway-credential" "secret" "gateway-credential") -}}
{{- end -}}

{{- if $values.storageNodes.enabled -}}
{{- $stores := dict -}}
{{- range $path, $_ := $files.Glob "manifests/storage/*.yaml" -}}
{{- if ne (base $path) "kustomization.yaml" -}}
{{- $object := $files.Get $path | fromYaml -}}
{{- $objects = append $objects $object -}}
{{- if eq $object.kind "StatefulSet" }}{{ $stores = $object }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $store := index $stores.spec.template.spec.containers 0 -}}
{{- if $values.storageNodes.invitationSecretName -}}
{{- if not (and $values.tls.enabled $values.tls.nodeCaSecretName) -}}
{{- fail "storageNodes.invitationSecretName needs tls.enabled and tls.nodeCaSecretName" -}}
{{- end -}}
{{- $reference := dict "name" $values.storageNodes.invitationSecretName "key" "invitation" -}}
{{- $join := dict "name" "STORE_JOIN" "valueFrom" (dict "secretKeyRef" $reference) -}}
{{- $address := dict "name" "STORE_COORDINATOR" "value" (printf "https://coordinator.%s.svc:8080" $namespace) -}}
{{- include "zephyrfs.setEnv" (dict "container" $store "env" (list $join $address)) -}}
{{- include "zephyrfs.probeWithTls" $store -}}
{{- else if $values.tls.enabled -}}
{{- $patch := ($files.Get (printf "%s/storage-secure/tls.yaml" $overlay) | fromYaml).spec.template.spec -}}
{{- include "zephyrfs.setEnv" (dict "container" $store "env" (index $patch.containers 0).env) -}}
{{- include "zephyrfs.probeWithTls" $store -}}
{{- $_ := set $store "volumeMounts" (concat $store.volumeMounts (index $patch.containers 0).volumeMounts) -}}
{{- $volume := index $patch.volumes 0 -}}
{{- with $values.storageNodes.secretName }}{{ $_ := set $volume.secret "secretName" . }}{{ end -}}
{{- if $certManager -}}
{{- /* cert-manager writes one Secret for each node. The volume joins them. */ -}}
{{- $sources := list -}}
{{- range until (int ($values.storageNodes.replicas | default $stores.spec.replicas)) -}}
{{- $id := printf "store-%d" . -}}
{{- $secret := printf "%s-%d" $volume.secret.secretName . -}}
{{- $hosts := list "store" (printf "%s.store.%s.svc" $id $namespace) -}}
{{- $identities = append $identities (dict "name" $id "role" "node" "secret" $secret "hosts" $hosts) -}}
{{- $items := list (dict "key" "tls.crt" "path" (printf "%s.crt" $id)) (dict "key" "tls.key" "path" (printf "%s.key" $id)) -}}
{{- if eq . 0 }}{{ $items = append $items (dict "key" "ca.crt" "path" "ca.crt") }}{{ end -}}
{{- $sources = append $sources (dict "secret" (dict "name" $secret "items" $items)) -}}
{{- end -}}
{{- $volume = dict "name" $volume.name "projected" (dict "defaultMode" $volume.secret.defaultMode "sources" $sources) -}}
{{- end -}}
{{- $_ := set $stores.spec.template.spec "volumes" (list $volume) -}}
{{- end -}}
{{- include "zephyrfs.setWorkload" (merge (dict "workload" $stores "values" $values.storageNodes) $common) -}}
{{- end -}}

{{- range $objects }}{{ $_ := set .metadata "labels" (merge (.metadata.labels | default dict) $labels) }}{{ end -}}

{{- if $values.monitoring.enabled -}}
{{- $paths := list "monitoring/servicemonitor" "monitoring/prometheusrule" -}}
{{- /* Joined nodes share no name that Prometheus could verify. */ -}}
{{- if and $values.storageNodes.enabled (not $values.storageNodes.invitationSecretName) -}}
{{- $paths = concat $paths (list "storage-monitoring/servicemonitor" "storage-monitoring/networkpolicy") -}}
{{- end -}}
{{- range $paths -}}
{{- $object := $files.Get (printf "%s/%s.yaml" $overlay .) | fromYaml -}}
{{- $objects = append $objects $object -}}
{{- if eq $object.kind "NetworkPolicy" -}}
{{- $selector := (index (index $object.spec.ingress 0).from 0).namespaceSelector -}}
{{- with $values.monitoring.namespace }}{{ $_ := set $selector.matchLabels "kubernetes.io/metadata.name" . }}{{ end -}}
{{- else -}}
{{- $_ := merge $object.metadata.labels ($values.monitoring.labels | default dict) -}}
{{- end -}}
{{- if and (eq $object.kind "ServiceMonitor") (or $scrapeWithTls (and $healthTls (eq $object.metadata.name "coordinator"))) -}}
{{- /* Prometheus connects to the addresses of the pods, so it needs a name that all their certificates have. */ -}}
{{- $tls := dict "serverName" (eq $object.metadata.name "store" | ternary "store" (printf "coordinator.%s.svc" $namespace)) -}}
{{- $_ := set $tls "ca" (dict "secret" (dict "name" $monitoringSecret "key" "ca.crt")) -}}
{{- $_ := set $tls "cert" (dict "secret" (dict "name" $monitoringSecret "key" "tls.crt")) -}}
{{- $_ := set $tls "keySecret" (dict "name" $monitoringSecret "key" "tls.key") -}}
{{- $_ := merge (index $object.spec.endpoints 0) (dict "scheme" "https" "tlsConfig" $tls) -}}
{{- end -}}
{{- end -}}
{{- $identities = append $identities (dict "name" "coordinator-monitoring" "role" "monitor" "secret" $monitoringSecret) -}}
{{- $metadata := dict "name" "coordinator-dashboard" "labels" (dict "grafana_dashboard" "1") -}}
{{- $data := dict "dashboard.json" ($files.Get (printf "%s/monitoring/dashboard.json" $overlay)) -}}
{{- $objects = append $objects (dict "apiVersion" "v1" "kind" "ConfigMap" "metadata" $metadata "data" $data) -}}
{{- end -}}

{{- if $certManager -}}
{{- /* The file has the names for the namespace `zephyrfs`. */ -}}
{{- $certificates := $files.Get (printf "%s/cert-manager/certificates.yaml" $overlay) -}}
{{- range splitList "\n---\n" $certificates -}}
{{- $object := fromYaml . -}}
{{- $objects = append $objects $object -}}
{{- if eq $object.spec.secretName "coordinator-tls" -}}
{{- $_ := set $object.spec "secretName" $values.tls.secretName -}}
{{- $names := list -}}
{{- range $object.spec.dnsNames }}{{ $names = append $names (replace ".zephyrfs" (printf ".%s" $namespace) .) }}{{ end -}}
{{- $_ := set $object.spec "dnsNames" $names -}}
{{- range $identities -}}
{{- $subject := dict "organizations" (list (printf "zephyrfs:%s" .role)) -}}
{{- $spec := merge (dict "commonName" .name "secretName" .secret "subject" $subject) (omit $object.spec "dnsNames") -}}
{{- with .hosts }}{{ $_ := set $spec "dnsNames" . }}{{ end -}}
{{- $objects = append $objects (merge (dict "metadata" (dict "name" .name) "spec" $spec) (pick $object "apiVersion" "kind")) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- range $objects }}
{{- if $values.labels }}{{ $_ := set .metadata "labels" (merge (.metadata.labels | default dict) $values.labels) }}{{ end }}
---
{{ toYaml . }}
{{- end }}
