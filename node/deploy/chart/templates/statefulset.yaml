{{- if and .Values.replicas (lt (int .Values.replicas) (int .Values.owners)) }}
{{- fail (printf "replicas must be 0 or at least owners, which is %d" (int .Values.owners)) }}
{{- end }}
{{- $snapshotSeconds := include "shoal.snapshotSeconds" . | int -}}
apiVersion: apps/v1
kind: StatefulSet
{{ include "shoal.metadata" . }}
  annotations: { shoal/replicas: {{ int .Values.replicas | quote }} }
spec:
  serviceName: {{ include "shoal.name" . }}-peers
  replicas: {{ include "shoal.replicas" . }}
  # Pods wait for each other, so they start together. Updates still replace one at a time.
  podManagementPolicy: Parallel
  # A pod that returns needs its count of starts; a new installation must not find old members.
  persistentVolumeClaimRetentionPolicy: { whenScaled: Retain, whenDeleted: Delete }
  selector:
    matchLabels:
      {{- include "shoal.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "shoal.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      serviceAccountName: {{ include "shoal.name" . }}
      # Their variables would look like settings.
      enableServiceLinks: false
      # A pod may spend the first half on waiting until it is safe to stop, and a minute of the second on its other steps.
      {{- $grace := max .Values.terminationGracePeriodSeconds (ternary (add $snapshotSeconds 60 | mul 2) 0 (gt $snapshotSeconds 0)) }}
      terminationGracePeriodSeconds: {{ $grace }}
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- range $field, $value := pick .Values "affinity" "imagePullSecrets" "nodeSelector" "priorityClassName" "tolerations" }}
      {{- if $value }}
      {{ $field }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- range list .Values.zoneLabel "kubernetes.io/hostname" | compact | uniq }}
        - topologyKey: {{ quote . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "shoal.selector" $ | nindent 14 }}
        {{- end }}
      containers:
        - name: shoal
          {{- include "shoal.image" . | nindent 10 }}
          args:
            - serve
            - --pod=$(POD_NAME)
            {{- with .Values.zoneLabel }}
            - {{ print "--zone-label=" . | quote }}
            {{- end }}
            {{- include "shoal.flags" . | trim | nindent 12 }}
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - { name: TERMINATION_GRACE_PERIOD_SECONDS, value: {{ quote $grace }} }
            # node-redis keeps the address that MOVING names, and that of a pod does not last.
            - { name: SHOAL_MAINT_NOTIFICATIONS, value: "false" }
            {{- with include "shoal.clusterPort" . }}
            # An image before 0.1.6 ignores the variable, but would refuse the flag.
            - { name: SHOAL_CLUSTER_PORT, value: {{ quote . }} }
            {{- end }}
            # For `kubectl exec POD -- shoal status`.
            {{- include "shoal.clientVariables" . | nindent 12 }}
          ports:
            - { name: resp, containerPort: 7379 }
            - { name: http, containerPort: 7380 }
            - { name: grpc, containerPort: 7381 }
            - { name: gossip, containerPort: 7382, protocol: UDP }
            {{- with include "shoal.clusterPort" . }}{{ if ne . "7379" }}
            - { name: cluster, containerPort: {{ . }} }
            {{- end }}{{ end }}
            {{- if .Values.sentinel }}
            - { name: sentinel, containerPort: 26379 }
            - { name: standalone, containerPort: 27379 }
            {{- end }}
            {{- with .Values.settings.memcached }}
            - { name: memcached, containerPort: {{ splitList ":" . | last | int }} }
            {{- end }}
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # A snapshot may take minutes to load.
          startupProbe:
            {{ include "shoal.probe" (list . "live") }}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: {{ max 900 $snapshotSeconds }}
          livenessProbe:
            {{ include "shoal.probe" (list . "live") }}
            timeoutSeconds: 5
            failureThreshold: 6
          # A restarted pod is ready once it holds its keys again, and its peers have had time to connect.
          readinessProbe:
            {{ include "shoal.probe" (list . "ready") }}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop: { sleep: { seconds: {{ int .Values.preStopSeconds }} } }
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - { name: state, mountPath: /var/lib/shoal }
            {{- if include "shoal.flashGibibytes" . }}
            - { name: flash, mountPath: /var/lib/shoal-flash }
            {{- end }}
            # Imports pass through a temporary file.
            - { name: temporary, mountPath: /tmp }
            - { name: credentials, mountPath: /run/shoal/credentials, readOnly: true }
            {{- if .Values.tlsSecret }}
            - { name: tls, mountPath: /run/shoal/tls, readOnly: true }
            {{- end }}
      volumes:
        - { name: temporary, emptyDir: {} }
        - { name: credentials, secret: { secretName: {{ include "shoal.secret" . }} } }
        {{- with .Values.tlsSecret }}
        - { name: tls, secret: { secretName: {{ quote . }} } }
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.storage.size | quote }} }
    {{- if include "shoal.flashGibibytes" . }}
    - metadata:
        name: flash
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.flash.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ include "shoal.flashGibibytes" . }}Gi }
    {{- end }}
