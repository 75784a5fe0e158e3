apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
  annotations:
    quorate/pod-template-hash: {{ include "quorate.memberPodHash" . | quote }}
spec:
  serviceName: {{ include "quorate.name" . }}-peers
  replicas: {{ include "quorate.members" . }}
  # No member is ready until a majority runs. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "quorate.memberLabels" . | nindent 6 }}
  template:
    {{- include "quorate.memberPod" . | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        annotations:
          # Claim templates are immutable, so the API server also rejects a change rendered by helm template.
          quorate/membership: {{ include "quorate.membership" . | quote }}
      spec:
        {{- include "quorate.claimSpec" .Values.storage | nindent 8 }}
