{{- if (.Values.backup).every }}
{{- $name := print (include "shoal.name" .) "-backup" }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  annotations: { helm.sh/resource-policy: keep }
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: { storage: {{ .Values.backup.size | default "32Gi" | quote }} }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "shoal.labels" . | nindent 4 }}
spec:
  # The volume takes one pod.
  strategy: { type: Recreate }
  selector:
    # Not those of the nodes: their Services must not select it.
    matchLabels: &labels
      app.kubernetes.io/name: shoal-backup
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{- if $value }}
      {{ $field }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      containers:
        - name: backup
          {{- include "shoal.image" . | nindent 10 }}
          args:
            - backup
            - /backups
            - --every={{ .Values.backup.every }}
            - --keep={{ .Values.backup.keep | default 24 | int }}
            - --node={{ include "shoal.host" . }}:7381
            - --threads=2
          env:
            {{- include "shoal.clientVariables" . | nindent 12 }}
          resources: {{ .Values.backup.resources | default dict | toJson }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: backups, mountPath: /backups }
            {{- if .Values.tlsSecret }}
            - { name: tls, mountPath: /run/shoal/tls, readOnly: true }
            {{- end }}
      volumes:
        - { name: backups, persistentVolumeClaim: { claimName: {{ $name }} } }
        {{- with .Values.tlsSecret }}
        - { name: tls, secret: { secretName: {{ quote . }} } }
        {{- end }}
{{- end }}
