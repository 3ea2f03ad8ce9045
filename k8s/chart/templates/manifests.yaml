{{- /*
Renders the manifests of k8s/, which `manifests` links to, with the values. So there is only one source of each setting.
scripts/check-manifests compares the result with that of kustomize.
*/ -}}
{{- $values := .Values -}}
{{- $files := .Files -}}
{{- $labels := dict "app.kubernetes.io/part-of" "zephyrfs" -}}
{{- $common := dict "image" $values.image "version" .Chart.AppVersion "labels" $labels -}}
{{- $overlay := "manifests/overlays" -}}
{{- $objects := list -}}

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
{{- $patch := ($files.Get (printf "%s/secure/tls.yaml" $overlay) | fromYaml).spec.template.spec -}}
{{- range (index $patch.containers 0).env -}}
{{- if not (and $values.tls.legacyNodeAccess (eq .name "AUTH_LEGACY_NODE_ACCESS")) }}{{ $env = append $env . }}{{ end -}}
{{- end -}}
{{- $_ := set $container "volumeMounts" (concat $container.volumeMounts (index $patch.containers 0).volumeMounts) -}}
{{- range $patch.volumes }}{{ $_ := set .secret "secretName" $values.tls.secretName }}{{ end -}}
{{- $_ := set $pod "volumes" (concat $pod.volumes $patch.volumes) -}}
{{- end -}}
{{- include "zephyrfs.setEnv" (dict "container" $container "env" $env) -}}
{{- include "zephyrfs.setWorkload" (merge (dict "workload" $workload "values" $values) $common) -}}

{{- with $values.config -}}
{{- $config := toYaml . -}}
{{- /* Replicas read the file only when they start. */ -}}
{{- $_ := set $template.metadata "annotations" (dict "checksum/config" (sha256sum $config)) -}}
{{- $metadata := dict "name" "coordinator-config" -}}
{{- $data := dict "config.yaml" $config -}}
{{- $objects = append $objects (dict "apiVersion" "v1" "kind" "ConfigMap" "metadata" $metadata "data" $data) -}}
{{- end -}}

{{- if $values.storageNodes.enabled -}}
{{- if $values.tls.enabled -}}
{{- fail "storageNodes.enabled does not work with tls.enabled: each node needs a certificate, see docs/storage.md#protection" -}}
{{- end -}}
{{- range $path, $_ := $files.Glob "manifests/storage/*.yaml" -}}
{{- if ne (base $path) "kustomization.yaml" -}}
{{- $object := $files.Get $path | fromYaml -}}
{{- $objects = append $objects $object -}}
{{- if eq $object.kind "StatefulSet" -}}
{{- include "zephyrfs.setWorkload" (merge (dict "workload" $object "values" $values.storageNodes) $common) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- range $objects }}{{ $_ := set .metadata "labels" (merge (.metadata.labels | default dict) $labels) }}{{ end -}}

{{- if $values.monitoring.enabled -}}
{{- range list "servicemonitor" "prometheusrule" -}}
{{- $objects = append $objects ($files.Get (printf "%s/monitoring/%s.yaml" $overlay .) | fromYaml) -}}
{{- end -}}
{{- $metadata := dict "name" "coordinator-dashboard" "labels" (dict "grafana_dashboard" "1") -}}
{{- $data := dict "dashboard.json" ($files.Get (printf "%s/monitoring/dashboard.json" $overlay)) -}}
{{- $objects = append $objects (dict "apiVersion" "v1" "kind" "ConfigMap" "metadata" $metadata "data" $data) -}}
{{- end -}}

{{- if and $values.tls.enabled $values.tls.certManager -}}
{{- /* The file has the names for the namespace `zephyrfs`. */ -}}
{{- $certificates := $files.Get (printf "%s/cert-manager/certificates.yaml" $overlay) -}}
{{- $namespace := printf ".%s" .Release.Namespace -}}
{{- range splitList "\n---\n" $certificates -}}
{{- $object := fromYaml . -}}
{{- if eq $object.spec.secretName "coordinator-tls" -}}
{{- $_ := set $object.spec "secretName" $values.tls.secretName -}}
{{- $names := list -}}
{{- range $object.spec.dnsNames }}{{ $names = append $names (replace ".zephyrfs" $namespace .) }}{{ end -}}
{{- $_ := set $object.spec "dnsNames" $names -}}
{{- end -}}
{{- $objects = append $objects $object -}}
{{- end -}}
{{- end -}}

{{- range $objects }}
---
{{ toYaml . }}
{{- end }}
