# For clients: ready pods only.
apiVersion: v1
kind: Service
{{ include "shoal.metadata" . }}
spec:
  {{- with .Values.trafficDistribution }}
  trafficDistribution: {{ . }}
  {{- end }}
  selector:
    {{- include "shoal.selector" . | nindent 4 }}
  # A service mesh would take `grpc` for plaintext HTTP/2, and refuse both TLS and Shoal's own frames.
  ports:
    - { name: resp, port: 7379, appProtocol: tcp }
    - { name: http, port: 7380, appProtocol: {{ if .Values.tlsSecret }}https{{ else }}http{{ end }} }
    - { name: grpc, port: 7381, appProtocol: tcp }
    {{- if .Values.sentinel }}
    - { name: sentinel, port: 26379, appProtocol: tcp }
    - { name: standalone, port: 27379, appProtocol: tcp }
    {{- end }}
    {{- with .Values.settings.memcached }}
    - { name: memcached, port: {{ splitList ":" . | last | int }}, appProtocol: tcp }
    {{- end }}
---
# For nodes and Prometheus: all pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "shoal.name" . }}-peers
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "shoal.labels" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "shoal.selector" . | nindent 4 }}
  ports:
    - { name: http, port: 7380, appProtocol: {{ if .Values.tlsSecret }}https{{ else }}http{{ end }} }
    - { name: grpc, port: 7381, appProtocol: tcp }
    - { name: gossip, port: 7382, protocol: UDP }
