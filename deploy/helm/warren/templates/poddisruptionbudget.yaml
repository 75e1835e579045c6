{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "warren.fullname" . }}
  labels: {{- include "warren.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ include "warren.budget" . }}
  selector:
    matchLabels: {{- include "warren.selector" . | nindent 6 }}
{{- end }}
