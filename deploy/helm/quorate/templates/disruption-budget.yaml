{{- $members := include "quorate.members" . | int }}
{{- if gt $members 1 -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  # Not maxUnavailable, which would follow kubectl scale although the member list does not.
  minAvailable: {{ max (sub $members 1) (include "quorate.quorum" .) }}
  selector:
    matchLabels:
      {{- include "quorate.memberLabels" . | nindent 6 }}
{{- end }}
