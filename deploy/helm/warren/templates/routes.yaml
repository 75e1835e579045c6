{{- $full := include "warren.fullname" . }}
{{- $api := include "warren.api" . | fromJson }}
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
                name: {{ $api.service }}
                port:
                  name: {{ $api.name }}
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
        - name: {{ $api.service }}
          port: {{ $api.servicePort }}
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
{{- $port := include "warren.port" (list $ (ternary "amqps" "amqp" (not (empty .tls)))) | fromJson }}
{{- if not $port.isOnService }}
{{- printf "tcpRoute leads to the port %s, which the Service does not have: change tcpRoute.tls, tls.only or service.omitPorts." $port.name | fail }}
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
          port: {{ $port.servicePort }}
{{- end }}
{{- end }}
