{{- $full := include "warren.fullname" . }}
{{- if (.Values.ingress).enabled }}
{{- with .Values.ingress }}
---
# The management page and the HTTP API. The page works at the root of a host only.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {{- include "warren.routeMetadata" (list $ .) | nindent 2 }}
spec:
  {{- with .className }}
  ingressClassName: {{ . | quote }}
  {{- end }}
  {{- with .tls }}
  tls: {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range .hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ $full }}
                port:
                  name: http
    {{- else }}
    {{- fail "ingress.hosts is empty: name a host, such as [mq.example.com]." }}
    {{- end }}
{{- end }}
{{- end }}
{{- if (.Values.httpRoute).enabled }}
{{- with .Values.httpRoute }}
---
# The management page and the HTTP API.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {{- include "warren.routeMetadata" (list $ .) | nindent 2 }}
spec:
  parentRefs: {{- .parentRefs | default nil | required "httpRoute.parentRefs is empty: name a Gateway, such as [{name: public}]." | toYaml | nindent 4 }}
  {{- with .hostnames }}
  hostnames: {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    - backendRefs:
        - name: {{ $full }}
          port: {{ $.Values.service.httpPort }}
      {{- with .timeouts }}
      timeouts: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
{{- if (.Values.tcpRoute).enabled }}
{{- with .Values.tcpRoute }}
{{- if and .tls (not (include "warren.tlsSecret" $)) }}
{{- fail "tcpRoute.tls needs a certificate: set tls.existingSecret or tls.issuer.name." }}
{{- end }}
---
# AMQP.
apiVersion: gateway.networking.k8s.io/{{ $.Capabilities.APIVersions.Has "gateway.networking.k8s.io/v1/TCPRoute" | ternary "v1" "v1alpha2" }}
kind: TCPRoute
metadata: {{- include "warren.routeMetadata" (list $ .) | nindent 2 }}
spec:
  parentRefs: {{- .parentRefs | default nil | required "tcpRoute.parentRefs is empty: name a Gateway, such as [{name: public, sectionName: amqp}]." | toYaml | nindent 4 }}
  rules:
    - backendRefs:
        - name: {{ $full }}
          port: {{ if .tls }}{{ $.Values.service.amqpsPort | default 5671 }}{{ else }}{{ $.Values.service.amqpPort }}{{ end }}
{{- end }}
{{- end }}
