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
  ports:
    {{- include "shoal.ports" . | nindent 4 }}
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
  # Sentinel and CLUSTER SLOTS name the addresses of pods, which a service mesh reaches only on the ports of a headless Service.
  ports:
    {{- include "shoal.ports" . | nindent 4 }}
    - { name: gossip, port: 7382, protocol: UDP }
