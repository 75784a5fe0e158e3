{{/* The members' pod template. It does not depend on `members` or `clusterState`, so that changing those restarts no pod. */}}
{{- define "quorate.memberPod" -}}
{{- $name := include "quorate.name" . }}
{{- $scheme := include "quorate.scheme" . }}
{{- $certificates := ternary (list "server" "peer" "client") list .Values.tls.enabled -}}
metadata:
  labels:
    {{- include "quorate.memberLabels" . | nindent 4 }}
  {{- with .Values.podAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- include "quorate.pod" . | nindent 2 }}
  affinity: {{ include "quorate.affinity" . }}
  containers:
    - name: quorate
      {{- include "quorate.container" . | nindent 6 }}
      # BOOTSTRAPPED overrides the clusterState that a rollback has restored.
      command: [sh, -c, 'exec quorate serve "$@" ${BOOTSTRAPPED:+--initial-cluster-state=existing}', sh]
      args:
        - --name=$(POD_NAME)
        - --data-dir=/var/lib/quorate/data
        - --listen-client-urls={{ $scheme }}://{{ .Values.listenAddress }}:2379
        - --listen-peer-urls={{ $scheme }}://{{ .Values.listenAddress }}:2380
        # Plain HTTP, because the kubelet has no client certificate.
        - --listen-metrics-urls=http://{{ .Values.listenAddress }}:2381
        - --advertise-client-urls={{ include "quorate.url" (list . "$(POD_NAME)" 2379) }}
        - --initial-advertise-peer-urls={{ include "quorate.url" (list . "$(POD_NAME)" 2380) }}
        - --initial-cluster=$(INITIAL_CLUSTER)
        - --initial-cluster-state=$(CLUSTER_STATE)
        {{- $hasQuota := has (include "quorate.quotaFlags" .) (list "passed" "too-large") }}
        {{- if $hasQuota }}
        - --quota-backend-bytes={{ int64 .Values.quotaBackendBytes }}
        {{- end }}
        {{- /* A budget of 0 keeps all history, which the member's default would compact. */}}
        {{- if or $hasQuota (eq (int64 .Values.historyBudgetBytes) 0) }}
        - --history-budget-bytes={{ int64 .Values.historyBudgetBytes }}
        {{- end }}
        {{- if .Values.tls.enabled }}
        - --client-cert-auth=true
        - --cert-file=/etc/quorate/server/tls.crt
        - --key-file=/etc/quorate/server/tls.key
        - --trusted-ca-file=/etc/quorate/server/ca.crt
        - --peer-cert-file=/etc/quorate/peer/tls.crt
        - --peer-key-file=/etc/quorate/peer/tls.key
        - --peer-trusted-ca-file=/etc/quorate/peer/ca.crt
        - {{ include "quorate.literal" (print "--peer-cert-allowed-cn=" .Values.tls.peerCommonName) }}
        # A restarted pod connects before DNS has its new address.
        - --peer-skip-client-san-verification=true
        {{- end }}
        {{- range .Values.extraArgs }}
        - {{ include "quorate.literal" . }}
        {{- end }}
      envFrom:
        - configMapRef: { name: {{ print $name "-bootstrapped" | quote }}, optional: true }
      env:
        - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
        - { name: CLUSTER_STATE, valueFrom: { configMapKeyRef: { name: {{ quote $name }}, key: clusterState } } }
        - { name: INITIAL_CLUSTER, valueFrom: { configMapKeyRef: { name: {{ quote $name }}, key: initialCluster } } }
        # For kubectl exec.
        {{- include "quorate.clientEnv" . | nindent 8 }}
      ports:
        - { name: client, containerPort: 2379 }
        - { name: peer, containerPort: 2380 }
        - { name: metrics, containerPort: 2381 }
      # /livez needs no quorum, so an outage does not restart the surviving members.
      startupProbe:
        httpGet: { path: /livez, port: metrics }
        periodSeconds: 2
        timeoutSeconds: 5
        failureThreshold: 300
      livenessProbe:
        httpGet: { path: /livez, port: metrics }
        timeoutSeconds: 10
        failureThreshold: 6
      readinessProbe:
        httpGet: { path: /readyz, port: metrics }
        periodSeconds: 5
        timeoutSeconds: 5
      resources: {{ toJson .Values.resources }}
      volumeMounts:
        - { name: data, mountPath: /var/lib/quorate }
        {{- range $certificates }}
        - { name: {{ . }}, mountPath: /etc/quorate/{{ . }}, readOnly: true }
        {{- end }}
  {{- with $certificates }}
  volumes:
    {{- range . }}
    - { name: {{ . }}, secret: { secretName: {{ get $.Values.tls (print . "Secret") | quote }} } }
    {{- end }}
  {{- end }}
{{- end }}

{{/* Tells an upgrade whether it restarts the pods. The API server adds defaults, so the templates cannot be compared. */}}
{{- define "quorate.memberPodHash" -}}
{{- include "quorate.memberPod" . | fromYaml | toJson | sha256sum -}}
{{- end }}

{{/* The members' affinity, as JSON. */}}
{{- define "quorate.affinity" -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "quorate.memberLabels" . | fromYaml)) -}}
{{- $affinity := .Values.affinity | default dict | deepCopy -}}
{{- if .Values.oneMemberPerNode -}}
  {{- $rules := $affinity.podAntiAffinity | default dict -}}
  {{- $required := "requiredDuringSchedulingIgnoredDuringExecution" -}}
  {{- $_ := set $rules $required (append (get $rules $required | default list) $term) | set $affinity "podAntiAffinity" -}}
{{- end -}}
{{- $preferred := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) -}}
{{- $affinity | default (dict "podAntiAffinity" $preferred) | toJson -}}
{{- end }}
