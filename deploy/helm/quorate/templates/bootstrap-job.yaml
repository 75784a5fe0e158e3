{{- if include "quorate.hasBootstrapJob" . }}
{{- $name := include "quorate.name" . }}
{{- $account := print $name "-bootstrap" }}
{{- $claims := list }}
{{- range until (int .Values.replicas) }}{{ $claims = append $claims (printf "data-%s-%d" $name .) }}{{ end }}
{{- $env := list (dict "name" "NODE_EXTRA_CA_CERTS" "value" "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt") }}
{{- $container := include "quorate.container" . | fromYaml | merge (dict
  "name" "bootstrap"
  "command" (list "node" "--input-type=module" "--eval" (.Files.Get "files/record-bootstrap.mjs" | replace "$" "$$"))
  "args" (concat (list .Release.Namespace $name) $claims)
  "env" $env
  "resources" (dict "requests" (dict "cpu" "10m" "memory" "64Mi") "limits" (dict "memory" "128Mi"))
) }}
{{- $pod := mergeOverwrite (include "quorate.pod" . | fromYaml) (dict
  "serviceAccountName" $account
  "automountServiceAccountToken" true
  "restartPolicy" "OnFailure"
  "containers" (list $container)
) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "quorate.metadata" (list . "-bootstrap") | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "quorate.metadata" (list . "-bootstrap") | nindent 2 }}
rules:
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $name }}], verbs: [get] }
  - { apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: {{ toJson $claims }}, verbs: [get] }
  - { apiGroups: [""], resources: [configmaps], resourceNames: [{{ print $name "-bootstrapped" | quote }}], verbs: [create, patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "quorate.metadata" (list . "-bootstrap") | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ quote $account }} }
subjects:
  - { kind: ServiceAccount, name: {{ quote $account }}, namespace: {{ quote .Release.Namespace }} }
---
# Not a hook, because Helm would wait for it. A Job's pod cannot change, so the name has its hash.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list . (print "-bootstrap-" (print (toJson $pod) (ternary "" (toJson .Values.podAnnotations) (empty .Values.podAnnotations)) | sha256sum | trunc 7))) | nindent 2 }}
spec:
  template:
    metadata:
      labels:
        {{- include "quorate.labels" . | nindent 8 }}
        app.kubernetes.io/component: bootstrap
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- toYaml $pod | nindent 6 }}
{{- end }}
