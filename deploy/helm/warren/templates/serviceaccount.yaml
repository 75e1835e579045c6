{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "warren.serviceAccount" . }}
  labels: {{- include "warren.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- include "warren.texts" . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
