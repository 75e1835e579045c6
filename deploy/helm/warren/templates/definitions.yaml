{{- with include "warren.inlineDefinitions" . }}
# A Secret, because definitions hold passwords or their hashes.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "warren.definitionsSecret" $ }}
  labels: {{- include "warren.labels" $ | nindent 4 }}
type: Opaque
data:
  {{ include "warren.definitionsKey" $ | quote }}: {{ b64enc . }}
{{- end }}
