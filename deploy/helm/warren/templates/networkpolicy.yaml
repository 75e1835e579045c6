{{- if (.Values.networkPolicy).enabled }}
{{- $ports := include "warren.ports" . | fromJsonArray }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "warren.fullname" . }}
  labels: {{- include "warren.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "warren.selector" . | nindent 6 }}
  {{- with .Values.networkPolicy.egress }}
  policyTypes: [Ingress, Egress]
  egress:
    - to:
        - podSelector:
            matchLabels: {{- include "warren.selector" $ | nindent 14 }}
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    {{- with $.Values.networkPolicy.otherSite }}
    - to: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- toYaml . | nindent 4 }}
  {{- else }}
  policyTypes: [Ingress]
  {{- end }}
  ingress:
    # The nodes reach each other on every port.
    - from:
        - podSelector:
            matchLabels: {{- include "warren.selector" . | nindent 14 }}
    - ports:
        {{- range $ports }}
        {{- if and .key .isOpen }}
        - port: {{ .name }}
        {{- end }}
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: {{ $.Release.Name }}
            matchExpressions:
              - {key: app.kubernetes.io/component, operator: In, values: [test, scale, backup]}
      {{- end }}
    {{- if and .Values.networkPolicy.otherSite (include "warren.tlsSecret" .) }}
    - ports:
        - port: https
      from: {{- toYaml .Values.networkPolicy.otherSite | nindent 8 }}
    {{- end }}
    - ports:
        {{- $scraped := get (include "warren.podAnnotations" . | fromJson) "prometheus.io/port" | int }}
        {{- range $ports }}
        {{- if and (hasPrefix "metrics" .name) .isOpen }}
        - port: {{ .name }}
        {{- end }}
        {{- if eq (int .port) $scraped }}{{ $scraped = 0 }}{{ end }}
        {{- end }}
        {{- /* That of a sidecar. */}}
        {{- with $scraped }}
        - port: {{ . }}
        {{- end }}
      {{- with .Values.networkPolicy.monitoring }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
