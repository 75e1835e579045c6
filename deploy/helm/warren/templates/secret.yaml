{{- if not (or .Values.auth.existingSecret (include "warren.leavesLoginToJob" .)) }}
{{- $name := include "warren.secret" . }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "warren.labels" . | nindent 4 }}
  {{- with include "warren.keptWithVolumes" . }}
  # Without it, a new installation would make a password that the data on the old volumes does not know.
  annotations: {{- . | nindent 4 }}
  {{- end }}
type: Opaque
data:
  {{- if $stored }}
  user: {{ $stored.data.user }}
  password: {{ $stored.data.password }}
  {{- else }}
  user: {{ .Values.auth.user | b64enc }}
  password: {{ default (randAlphaNum 24) .Values.auth.password | b64enc }}
  {{- end }}
{{- end }}
