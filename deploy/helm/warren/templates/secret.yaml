{{- if not (or .Values.auth.existingSecret (include "warren.leavesLoginToJob" .)) }}
{{- $name := include "warren.secret" . }}
{{- $stored := include "warren.storedLogin" . | fromJson }}
{{- if not $stored }}
{{- /* Helm 4 would fail on these fields halfway through the installation. */}}
{{- range lookup "v1" "Secret" .Release.Namespace $name | dig "metadata" "managedFields" list }}
{{- if and (ne .manager "helm") (hasKey (.fieldsV1 | default dict) "f:data") }}
{{- printf "the Secret %s has the login of an earlier cluster, whose volumes are gone, and %s has changed it. Delete it with `kubectl -n %s delete secret %s`, or keep its login with auth.existingSecret=%s." $name .manager $.Release.Namespace $name $name | fail }}
{{- end }}
{{- end }}
{{- end }}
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
  user: {{ $stored.user }}
  password: {{ $stored.password }}
  {{- else }}
  user: {{ .Values.auth.user | b64enc }}
  password: {{ default (randAlphaNum 24) .Values.auth.password | b64enc }}
  {{- end }}
{{- end }}
