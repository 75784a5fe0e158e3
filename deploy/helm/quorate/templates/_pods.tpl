{{/* Fields that members and jobs share. */}}
{{- define "quorate.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $field := list "imagePullSecrets" "nodeSelector" "priorityClassName" "tolerations" }}
{{- with get $.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "quorate.container" -}}
image: {{ print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "quorate.clientEnv" -}}
- { name: QUORATE_ENDPOINTS, valueFrom: { configMapKeyRef: { name: {{ include "quorate.name" . | quote }}, key: endpoints } } }
- { name: QUORATE_DIAL_TIMEOUT, value: 10s }
- { name: QUORATE_COMMAND_TIMEOUT, value: 30s }
{{- if .Values.tls.enabled }}
- { name: QUORATE_CACERT, value: /etc/quorate/client/ca.crt }
- { name: QUORATE_CERT, value: /etc/quorate/client/tls.crt }
- { name: QUORATE_KEY, value: /etc/quorate/client/tls.key }
{{- end }}
{{- end }}

{{/* A pod that runs files/<job>.sh in a claim. Arguments: a dict of root, job, claim, env and optionally userSecret. */}}
{{- define "quorate.jobPod" -}}
{{- $values := .root.Values -}}
metadata:
  labels:
    {{- include "quorate.labels" .root | nindent 4 }}
    app.kubernetes.io/component: {{ .job }}
  {{- with $values.podAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- include "quorate.pod" .root | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: {{ .job }}
      {{- include "quorate.container" .root | nindent 6 }}
      command: [sh, -c]
      args:
        - |
          {{- .root.Files.Get (printf "files/%s.sh" .job) | replace "$" "$$" | trim | nindent 10 }}
      workingDir: /var/backups/quorate
      env:
        {{- include "quorate.clientEnv" .root | nindent 8 }}
        {{- range $name, $value := .env }}
        - { name: {{ $name }}, value: {{ include "quorate.literal" $value }} }
        {{- end }}
        {{- with .userSecret }}
        - { name: QUORATE_USER, valueFrom: { secretKeyRef: { name: {{ quote . }}, key: username } } }
        - { name: QUORATE_PASSWORD, valueFrom: { secretKeyRef: { name: {{ quote . }}, key: password } } }
        {{- end }}
      resources: {{ toJson $values.backup.resources }}
      volumeMounts:
        - { name: backups, mountPath: /var/backups/quorate }
        {{- if $values.tls.enabled }}
        - { name: client, mountPath: /etc/quorate/client, readOnly: true }
        {{- end }}
  volumes:
    - { name: backups, persistentVolumeClaim: { claimName: {{ quote .claim }} } }
    {{- if $values.tls.enabled }}
    - { name: client, secret: { secretName: {{ quote $values.tls.clientSecret }} } }
    {{- end }}
{{- end }}
