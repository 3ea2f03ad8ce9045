{{- /*
Creates the recovery key of a secure cluster, once. A second key would make the operator's copy of the first one useless.

- Tools that only render templates cannot see an existing Secret, so they get none. The pods wait until the operator creates it.
- As a hook, the Secret is not part of the release. So no upgrade, rollback or uninstallation changes or deletes it.
*/ -}}
{{- $name := include "zephyrfs.recoverySecret" . -}}
{{- $namespace := .Release.Namespace -}}
{{- if and $name (not .Values.recoveryKeySecretName) (not (lookup "v1" "Secret" $namespace $name)) -}}
{{- /* With a connection, even an empty list has fields. */ -}}
{{- if lookup "v1" "Secret" $namespace "" -}}
{{- $workload := lookup "apps/v1" (ternary "Deployment" "StatefulSet" .Values.postgres.enabled) $namespace "coordinator" -}}
{{- /* Volumes without their StatefulSet are from an earlier installation, which may have had a key. */ -}}
{{- $mayBeLost := and (not $workload) (lookup "v1" "PersistentVolumeClaim" $namespace "data-coordinator-0") -}}
{{- range dig "spec" "template" "spec" "volumes" list $workload -}}
{{- if eq .name "recovery" }}{{ $mayBeLost = true }}{{ end -}}
{{- end -}}
{{- if $mayBeLost -}}
{{- $command := printf "kubectl create secret generic %s -n %s --from-file=recovery.key" $name $namespace -}}
{{- fail (printf "the Secret %s is missing, but this cluster may have had a recovery key. Put your copy back with `%s`, or name its Secret in recoveryKeySecretName. If it has never had one, first run `coordinator key create recovery.key`" $name $command) -}}
{{- end -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{ merge (dict "app.kubernetes.io/name" "coordinator" "app.kubernetes.io/part-of" "zephyrfs") (.Values.labels | default dict) | toJson }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    # By default, Helm would first delete a Secret that has appeared in the meantime.
    helm.sh/hook-delete-policy: hook-failed
immutable: true
data:
  recovery.key: {{ include "zephyrfs.newKey" . | printf "%s\n" | b64enc }}
{{- end }}
{{- end }}
