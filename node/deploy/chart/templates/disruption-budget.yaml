apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "shoal.metadata" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "shoal.selector" . | nindent 6 }}
