{{- if .Values.monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ include "shoal.monitoringMetadata" . }}
spec:
  selector:
    matchLabels:
      {{- include "shoal.selector" . | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: http
      interval: 10s
      authorization:
        credentials: { name: {{ include "shoal.secret" . }}, key: metrics-token }
      {{- with .Values.tlsSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ include "shoal.host" $ }}
        ca: { secret: { name: {{ quote . }}, key: ca.crt } }
        {{- if include "shoal.clientCa" $ }}
        {{- $client := $.Values.monitoring.clientSecret | default . | quote }}
        cert: { secret: { name: {{ $client }}, key: tls.crt } }
        keySecret: { name: {{ $client }}, key: tls.key }
        {{- end }}
      {{- end }}
      # The alerts take a job for one cluster, and a pod's name outlasts its address.
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ .Release.Namespace }}/{{ include "shoal.name" . }} }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "shoal.monitoringMetadata" . }}
spec:
  {{- .Files.Get "grafana/alerts.yml" | required "grafana/alerts.yml is missing" | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
{{ include "shoal.monitoringMetadata" . }}
    grafana_dashboard: "1"
data:
  shoal.json: {{ .Files.Get "grafana/shoal.json" | required "grafana/shoal.json is missing" | fromJson | toJson | quote }}
{{- end }}
