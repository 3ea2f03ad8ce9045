{{/* Renders the name of the Secret with the recovery key. It is empty if the chart mounts none. */}}
{{- define "zephyrfs.recoverySecret" -}}
{{- $hasOwnFile := ((.Values.config).backup).recovery_key_file -}}
{{- range .Values.env }}{{ if eq .name "BACKUP_RECOVERY_KEY_FILE" }}{{ $hasOwnFile = true }}{{ end }}{{ end -}}
{{- if .Values.recoveryKeySecretName -}}
{{- .Values.recoveryKeySecretName -}}
{{- else if and .Values.tls.enabled (not $hasOwnFile) -}}
coordinator-recovery
{{- end -}}
{{- end -}}

{{/* Renders a new key, as `coordinator key create` does. docs/development/clients.md specifies its id. */}}
{{- define "zephyrfs.newKey" -}}
{{- $secret := randBytes 32 | sha256sum -}}
{{- $mac := include "zephyrfs.hmac" (dict "key" $secret "message" "zephyrfs enc1 id\x01") -}}
{{- printf "zfk1_%s_%s" (trunc 16 $mac) $secret -}}
{{- end -}}

{{/* Renders HMAC-SHA256, which Helm lacks. The result and the 32 bytes of `key` are in hex. */}}
{{- define "zephyrfs.hmac" -}}
{{- $block := print .key (repeat 64 "0") -}}
{{- /* Each list has the results of XOR with one digit of the pads 0x36 and 0x5c. */ -}}
{{- $innerKey := include "zephyrfs.xor" (dict "hex" $block "results" (list "32107654ba98fedc" "67452301efcdab89")) -}}
{{- $outerKey := include "zephyrfs.xor" (dict "hex" $block "results" (list "54761032dcfe98ba" "cdef89ab45670123")) -}}
{{- $inner := print (include "zephyrfs.bytes" $innerKey) .message | sha256sum -}}
{{- include "zephyrfs.bytes" (print $outerKey $inner) | sha256sum -}}
{{- end -}}

{{- define "zephyrfs.xor" -}}
{{- range $position, $digit := splitList "" .hex -}}
{{- $value := printf "0x%s" $digit | int -}}
{{- index $.results (mod $position 2) | substr $value (add1 $value | int) -}}
{{- end -}}
{{- end -}}

{{/* Decodes hex digits. Helm has no function for that, but it decodes the path of a URL. */}}
{{- define "zephyrfs.bytes" -}}
{{- (regexReplaceAll ".." . "%${0}" | print "http://host/" | urlParse).path | trimPrefix "/" -}}
{{- end -}}
