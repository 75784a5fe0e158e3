{{- define "quorate.name" -}}
{{- .Values.fullnameOverride | default (ternary .Release.Name (print .Release.Name "-quorate") (contains "quorate" .Release.Name)) -}}
{{- end }}

{{/* A string for command, args or env, where the kubelet would expand $(NAME) and reduce $$ to $. */}}
{{- define "quorate.literal" -}}
{{- . | replace "$" "$$" | quote -}}
{{- end }}

{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The component keeps job pods out of the Services and the disruption budget. */}}
{{- define "quorate.memberLabels" -}}
{{ include "quorate.labels" . }}
app.kubernetes.io/component: member
{{- end }}

{{/* Arguments: the root context and a suffix for the name. */}}
{{- define "quorate.metadata" -}}
{{- $root := first . -}}
name: {{ print (include "quorate.name" $root) (last .) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "quorate.labels" $root | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service | quote }}
{{- end }}

{{- define "quorate.scheme" -}}
{{- ternary "https" "http" .Values.tls.enabled -}}
{{- end }}

{{/* Arguments: the root context, a pod name and a port. */}}
{{- define "quorate.url" -}}
{{- $root := first . -}}
{{ include "quorate.scheme" $root }}://{{ index . 1 }}.{{ include "quorate.name" $root }}-peers.{{ $root.Release.Namespace }}.svc.{{ $root.Values.clusterDomain }}:{{ last . }}
{{- end }}

{{/* The number of member pods. --reuse-values omits the defaults of values that the installed chart lacks. */}}
{{- define "quorate.members" -}}
{{- .Values.members | default .Values.replicas | int -}}
{{- end }}

{{- define "quorate.quorum" -}}
{{- div (include "quorate.members" .) 2 | add1 -}}
{{- end }}

{{- define "quorate.endpoints" -}}
{{- range $index := until (include "quorate.members" . | int) -}}
{{- $pod := printf "%s-%d" (include "quorate.name" $) $index -}}
{{ if $index }},{{ end }}{{ include "quorate.url" (list $ $pod 2379) }}
{{- end }}
{{- end }}

{{- define "quorate.initialCluster" -}}
{{- range $index := until (include "quorate.members" . | int) -}}
{{- $pod := printf "%s-%d" (include "quorate.name" $) $index -}}
{{ if $index }},{{ end }}{{ $pod }}={{ include "quorate.url" (list $ $pod 2380) }}
{{- end }}
{{- end }}

{{/* The values that determine the initial member list, which is stored in the volumes. */}}
{{- define "quorate.membership" -}}
replicas={{ .Values.replicas }},tls.enabled={{ .Values.tls.enabled }},clusterDomain={{ .Values.clusterDomain }}
{{- end }}

{{- define "quorate.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ quote .size }}
{{- end }}

{{/* A Kubernetes quantity in bytes, or 0 if it is empty. The API server returns 1.2Gi as 1288490188800m. */}}
{{- define "quorate.bytes" -}}
{{- $text := . | default 0 | toString -}}
{{- $suffix := regexFind "[A-Za-z]*$" $text -}}
{{- $units := dict "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 -}}
{{- mulf (trimSuffix $suffix $text) (get $units $suffix | default 1) | ceil | int64 -}}
{{- end }}
