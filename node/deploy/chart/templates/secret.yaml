{{- if not .Values.existingSecret }}
{{- $installed := lookup "v1" "Secret" .Release.Namespace (include "shoal.name" .) -}}
apiVersion: v1
kind: Secret
{{ include "shoal.metadata" . }}
data:
  {{- if $installed }}
  {{- toYaml $installed.data | nindent 2 }}
  {{- else }}
  {{- $token := randAlphaNum 32 }}
  secret: {{ randAlphaNum 48 | b64enc }}
  password: {{ randAlphaNum 32 | b64enc }}
  tokens: {{ printf "metrics read %s\n" $token | b64enc }}
  metrics-token: {{ b64enc $token }}
  {{- end }}
{{- end }}
