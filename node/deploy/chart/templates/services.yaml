# For clients: ready pods only.
apiVersion: v1
kind: Service
{{ include "shoal.metadata" . }}
spec:
  selector:
    {{- include "shoal.selector" . | nindent 4 }}
  ports:
    - { name: resp, port: 7379 }
    - { name: http, port: 7380 }
    - { name: grpc, port: 7381 }
    {{- if .Values.sentinel }}
    - { name: sentinel, port: 26379 }
    - { name: standalone, port: 27379 }
    {{- end }}
    {{- with .Values.settings.memcached }}
    - { name: memcached, port: {{ splitList ":" . | last | int }} }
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
    - { name: http, port: 7380 }
    - { name: grpc, port: 7381 }
    - { name: gossip, port: 7382, protocol: UDP }
