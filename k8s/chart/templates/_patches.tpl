{{/* These templates change the objects that they get, and render nothing. */}}

{{/* Sets environment variables of `container`. A variable stays at its place, because later ones can refer to it. */}}
{{- define "zephyrfs.setEnv" -}}
{{- $changed := dict -}}
{{- range .env }}{{ $_ := set $changed .name . }}{{ end -}}
{{- $env := list -}}
{{- range .container.env -}}
{{- $env = append $env (get $changed .name | default .) -}}
{{- $_ := unset $changed .name -}}
{{- end -}}
{{- range .env }}{{ if hasKey $changed .name }}{{ $env = append $env . }}{{ end }}{{ end -}}
{{- $_ := set .container "env" $env -}}
{{- end -}}

{{/* Applies the values that coordinators and storage nodes have in common to a StatefulSet or Deployment. */}}
{{- define "zephyrfs.setWorkload" -}}
{{- $pod := .workload.spec.template.spec -}}
{{- $container := index $pod.containers 0 -}}
{{- with .values.replicas }}{{ $_ := set $.workload.spec "replicas" (int .) }}{{ end -}}
{{- with .values.resources }}{{ $_ := set $container "resources" . }}{{ end -}}
{{- with .values.envFrom }}{{ $_ := set $container "envFrom" . }}{{ end -}}
{{- with .values.nodeSelector }}{{ $_ := set $pod "nodeSelector" . }}{{ end -}}
{{- with .values.tolerations }}{{ $_ := set $pod "tolerations" . }}{{ end -}}
{{- $_ := set $container "image" (printf "%s:%s" .image.repository (.image.tag | default .version)) -}}
{{- with .image.pullPolicy }}{{ $_ := set $container "imagePullPolicy" . }}{{ end -}}
{{- with .image.pullSecrets }}{{ $_ := set $pod "imagePullSecrets" . }}{{ end -}}
{{- range .workload.spec.volumeClaimTemplates -}}
{{- $claim := .spec -}}
{{- with $.values.storage.size }}{{ $_ := set $claim.resources.requests "storage" . }}{{ end -}}
{{- with $.values.storage.className }}{{ $_ := set $claim "storageClassName" . }}{{ end -}}
{{- /* No extra labels: Kubernetes refuses changes of claim templates. */ -}}
{{- $_ := set .metadata "labels" $.labels -}}
{{- end -}}
{{- $_ := merge .workload.spec.template.metadata.labels .labels (.values.podLabels | default dict) (.extraLabels | default dict) -}}
{{- include "zephyrfs.setEnv" (dict "container" $container "env" .values.env) -}}
{{- end -}}

{{/* Makes the probes of a container use TLS. */}}
{{- define "zephyrfs.probeWithTls" -}}
{{- range list .livenessProbe .readinessProbe }}{{ $_ := set .httpGet "scheme" "HTTPS" }}{{ end -}}
{{- end -}}

{{/* Helm reads `mode: off` as false, and numbers as floats, which it writes rounded. This undoes both in a configuration. */}}
{{- define "zephyrfs.restoreTypes" -}}
{{- range $key, $value := . -}}
{{- if kindIs "map" $value -}}
{{- include "zephyrfs.restoreTypes" $value -}}
{{- else if and (eq $key "mode") (kindIs "bool" $value) (not $value) -}}
{{- $_ := set $ $key "off" -}}
{{- else if and (kindIs "float64" $value) (eq $value (float64 (int64 $value))) -}}
{{- $_ := set $ $key (int64 $value) -}}
{{- end -}}
{{- end -}}
{{- end -}}
