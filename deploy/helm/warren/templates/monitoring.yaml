{{- $full := include "warren.fullname" . }}
{{- if (.Values.monitoring).serviceMonitor }}
# Prometheus scrapes every node, also one that is not ready.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $full }}
  labels: {{- include "warren.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}{{- toYaml . | nindent 4 }}{{- end }}
spec:
  selector:
    matchLabels: {{- include "warren.selector" . | nindent 6 }}
  endpoints:
    # Only the headless service has this port.
    - port: metrics
{{- end }}
{{- if (.Values.monitoring).alerts }}
---
# docs/operations/monitoring.md says what each alert asks you to do.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $full }}
  labels: {{- include "warren.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}{{- toYaml . | nindent 4 }}{{- end }}
{{- $ours := printf "job=\"%s-nodes\", namespace=\"%s\"" $full .Release.Namespace }}
spec: {{- .Files.Get "files/alerts.yml" | replace "job=\"warren\"" $ours | fromYaml | toYaml | nindent 2 }}
{{- end }}
