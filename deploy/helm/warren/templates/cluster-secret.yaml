{{- if not (or .Values.cluster.existingSecret (include "warren.leavesClusterSecretToJob" .)) }}
{{- $name := include "warren.clusterSecret" . }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace $name }}
# The shared secret with which nodes authenticate each other.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "warren.labels" . | nindent 4 }}
type: Opaque
# Nodes with different secrets refuse each other: a second one is an error of the upgrade, and not of the cluster.
immutable: true
data:
  {{- if $stored }}
  secret: {{ $stored.data.secret }}
  {{- else }}
  secret: {{ randAlphaNum 43 | b64enc }}
  {{- end }}
{{- end }}
