{{- if (.Values.networkPolicy).enabled }}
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
        - port: amqp
        - port: http
        {{- if include "warren.tlsSecret" . }}
        - port: amqps
        - port: https
        {{- end }}
        {{- range include "warren.optionalPorts" . | fromJsonArray }}
        - port: {{ .name }}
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
        - port: metrics
      {{- with .Values.networkPolicy.monitoring }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
