{{/* The name of a StatefulSet has at most 52 characters. */}}
{{- define "shoal.name" -}}
{{ ternary .Release.Name (print .Release.Name "-shoal") (contains "shoal" .Release.Name) | trunc 52 | trimSuffix "-" }}
{{- end }}

{{- define "shoal.host" -}}
{{ include "shoal.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "shoal.secret" -}}
{{ .Values.existingSecret | default (include "shoal.name" .) | quote }}
{{- end }}

{{- define "shoal.selector" -}}
app.kubernetes.io/name: shoal
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "shoal.labels" -}}
{{ include "shoal.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* Ends with the labels, so that a template can add some. */}}
{{- define "shoal.metadata" -}}
metadata:
  name: {{ include "shoal.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "shoal.labels" . | nindent 4 }}
{{- end }}

{{- define "shoal.monitoringMetadata" -}}
{{ include "shoal.metadata" . }}
{{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}

{{/* Helm reads numbers as floats, and would print a million as 1e+06. */}}
{{- define "shoal.text" -}}
{{ ternary (toJson .) (join "," .) (kindIs "float64" .) }}
{{- end }}

{{/* A setting as a flag takes it. A table becomes `name=value` for each value of each name. */}}
{{- define "shoal.setting" -}}
{{- if kindIs "map" . }}
  {{- $pairs := list }}
  {{- range $name, $values := . }}
    {{- range kindIs "slice" $values | ternary $values (list $values) | compact }}
      {{- $pairs = append $pairs (printf "%s=%s" $name (include "shoal.text" .)) }}
    {{- end }}
  {{- end }}
  {{- join "," $pairs }}
{{- else }}
  {{- include "shoal.text" . }}
{{- end }}
{{- end }}

{{/* Not empty if nodes demand certificates of their clients. */}}
{{- define "shoal.clientCa" -}}
{{ .Values.settings.tls_client_ca_file | default (get .Values.settings "tls-client-ca-file") }}
{{- end }}

{{/* Takes the chart's context and a check. The kubelet shows no certificate; `shoal health` finds one in its variables. */}}
{{- define "shoal.probe" -}}
{{- $values := (first .).Values }}
{{- if include "shoal.clientCa" (first .) -}}
exec: { command: [shoal, health, {{ last . }}, "--http={{ ternary "[::1]" "127.0.0.1" $values.ipv6 }}:7380"] }
{{- else -}}
httpGet: { path: /health/{{ last . }}, port: http, scheme: {{ ternary "HTTP" "HTTPS" (empty $values.tlsSecret) }} }
{{- end }}
{{- end }}

{{/* The port for Redis clients in cluster mode, or nothing. Its default is here, where an upgrade with `--reuse-values` finds it too. */}}
{{- define "shoal.clusterPort" -}}
{{- $port := 17379 }}
{{- range pick .Values.settings "cluster_port" "cluster-port" }}{{ if not (kindIs "invalid" .) }}{{ $port = . }}{{ end }}{{ end }}
{{- with $port }}{{ include "shoal.text" . }}{{ end }}
{{- end }}

{{/* The TCP ports of both Services. A service mesh would take `grpc` for plaintext HTTP/2, and refuse both TLS and Shoal's own frames. */}}
{{- define "shoal.ports" -}}
- { name: resp, port: 7379, appProtocol: tcp }
- { name: http, port: 7380, appProtocol: {{ if .Values.tlsSecret }}https{{ else }}http{{ end }} }
- { name: grpc, port: 7381, appProtocol: tcp }
{{- with include "shoal.clusterPort" . }}{{ if ne . "7379" }}
{{- /* By its name, so that an upgrade that opens it sends no client to an old pod. */}}
- { name: cluster, port: {{ . }}, targetPort: cluster, appProtocol: tcp }
{{- end }}{{ end }}
{{- if .Values.sentinel }}
- { name: sentinel, port: 26379, appProtocol: tcp }
- { name: standalone, port: 27379, appProtocol: tcp }
{{- end }}
{{- with .Values.settings.memcached }}
- { name: memcached, port: {{ splitList ":" . | last | int }}, appProtocol: tcp }
{{- end }}
{{- end }}

{{/* How long a slow disk takes to write or to read a snapshot that fills the volume: 20 s for each GB, as the nodes assume. */}}
{{- define "shoal.snapshotSeconds" -}}
{{- $size := .Values.storage.size }}
{{- $unit := regexFind "[A-Za-z]*$" $size }}
{{- $bytes := dict "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- .Values.storage.snapshots | ternary (divf (mulf (trimSuffix $unit $size) (get $bytes $unit | default 1)) 5e7 | ceil | int) 0 }}
{{- end }}

{{/* Empty without flash. An upgrade with `--reuse-values` may lack the section. */}}
{{- define "shoal.flashGibibytes" -}}
{{- with (.Values.flash).gibibytes }}{{ int . }}{{ end }}
{{- end }}

{{/* The pods that run, if `replicas` is what the last upgrade had. Otherwise an upgrade would undo `kubectl scale`, or conflict with it. */}}
{{- define "shoal.replicas" -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "shoal.name" .) }}
{{- $wanted := int .Values.replicas | toString }}
{{- eq (dig "metadata" "annotations" "shoal/replicas" "" $live) $wanted | ternary (dig "spec" "replicas" 0 $live) $wanted }}
{{- end }}

{{/* What the commands of `shoal` need to reach the nodes. */}}
{{- define "shoal.clientVariables" -}}
- { name: SHOAL_TOKEN, valueFrom: { secretKeyRef: { name: {{ include "shoal.secret" . }}, key: password } } }
{{- if .Values.tlsSecret }}
- { name: SHOAL_TLS_CA, value: /run/shoal/tls/ca.crt }
- { name: SHOAL_TLS_NAME, value: {{ include "shoal.host" . }} }
{{- end }}
{{- if include "shoal.clientCa" . }}
- { name: SHOAL_TLS_CERT, value: /run/shoal/tls/tls.crt }
- { name: SHOAL_TLS_KEY, value: /run/shoal/tls/tls.key }
{{- end }}
{{- end }}

{{- define "shoal.image" -}}
image: {{ print .Values.image.repository ":" (include "shoal.text" .Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy | quote }}
{{- end }}

{{/* The settings as flags. None depends on `replicas`, so scaling restarts no pod. */}}
{{- define "shoal.flags" -}}
{{- $name := include "shoal.name" . }}
{{- $seeds := list }}
{{- range until (int .Values.owners) }}
  {{- $seeds = append $seeds (printf "%s-%d.%s-peers.%s.svc.%s:7382" $name . $name $.Release.Namespace $.Values.clusterDomain) }}
{{- end }}
{{- $flags := dict "node-id" "$(POD_NAME)" "seed" $seeds "first-members" (len $seeds) "replicas" .Values.owners }}
{{- range $flag, $port := dict "resp" 7379 "http" 7380 "grpc" 7381 "gossip" 7382 }}
  {{- $_ := set $flags $flag (print (ternary "[::]:" "0.0.0.0:" $.Values.ipv6) $port) }}
{{- end }}
{{- if .Values.sentinel }}
  {{- $_ := set $flags "sentinel" (ternary "[::]:26379" "0.0.0.0:26379" .Values.ipv6) }}
{{- end }}
{{- $_ := set $flags "advertise-gossip" (ternary "[$(POD_IP)]:7382" "$(POD_IP):7382" .Values.ipv6) }}
{{- range list "secret" "password" "tokens" }}
  {{- $_ := set $flags (print . "-file") (print "/run/shoal/credentials/" .) }}
{{- end }}
{{- if .Values.tlsSecret }}
  {{- range $flag, $file := dict "tls-cert-file" "tls.crt" "tls-key-file" "tls.key" "tls-ca-file" "ca.crt" }}
    {{- $_ := set $flags $flag (print "/run/shoal/tls/" $file) }}
  {{- end }}
  {{- $_ := set $flags "tls-peer-name" (include "shoal.host" .) }}
{{- end }}
{{- if not ((.Values.resources).limits).cpu }}
  {{- $request := ((.Values.resources).requests).cpu | default 0 | toString }}
  {{- $cores := divf (trimSuffix "m" $request) (ternary 1000 1 (hasSuffix "m" $request)) }}
  {{- $_ := set $flags "threads" (mulf $cores 2 | ceil | int | max 4) }}
{{- end }}
{{- if .Values.storage.snapshots }}
  {{- $_ := set $flags "snapshot-dir" "/var/lib/shoal/snapshot" }}
{{- end }}
{{- with include "shoal.flashGibibytes" . }}
  {{- $_ := set $flags "flash-dir" "/var/lib/shoal-flash" }}
  {{- $_ := set $flags "flash-size" (printf "%dMiB" (min (mul . 921) (sub (mul . 1024) 300))) }}
{{- end }}
{{- range $setting, $value := omit .Values.settings "cluster_port" "cluster-port" }}
  {{- if not (kindIs "invalid" $value) }}{{ $_ := set $flags (replace "_" "-" $setting) $value }}{{ end }}
{{- end }}
{{- if and (get $flags "tls-cert-file" | or (get $flags "tls-client-ca-file")) (not .Values.tlsSecret) }}
  {{- fail "TLS needs tlsSecret: without it the probes would not speak TLS" }}
{{- end }}
{{- range $flag, $value := $flags }}
- {{ printf "--%s=%s" $flag (include "shoal.setting" $value) | quote }}
{{- end }}
{{- end }}
