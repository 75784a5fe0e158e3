{{- $claims := include "quorate.claims" . | fromJsonArray }}
{{- if and $claims (include "quorate.isBootstrapped" .) -}}
# Records that the volumes belong to a cluster. It is a hook, because a rollback leaves hooks alone.
# Kubernetes deletes it with the last of its claims, so that a new release can bootstrap.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list . "-bootstrapped") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation
  ownerReferences:
    {{- range $claims }}
    - { apiVersion: v1, kind: PersistentVolumeClaim, name: {{ quote .metadata.name }}, uid: {{ quote .metadata.uid }} }
    {{- end }}
data:
  BOOTSTRAPPED: "true"
{{- end }}
