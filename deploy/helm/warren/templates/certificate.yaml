{{- if and ((.Values.tls).issuer).name (not (.Values.tls).existingSecret) }}
{{- $full := include "warren.fullname" . }}
{{- $services := printf "%s.svc" .Release.Namespace }}
# One certificate for all nodes. cert-manager writes it to the Secret, and renews it.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "warren.tlsSecret" . }}
  labels: {{- include "warren.labels" . | nindent 4 }}
spec:
  secretName: {{ include "warren.tlsSecret" . }}
  issuerRef:
    name: {{ .Values.tls.issuer.name }}
    kind: {{ .Values.tls.issuer.kind | default "Issuer" }}
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
  # Nodes call each other, so the certificate is a client certificate, too.
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - localhost
    - {{ $full }}
    - {{ $full }}.{{ .Release.Namespace }}
    - {{ $full }}.{{ $services }}
    - {{ $full }}.{{ $services }}.{{ .Values.cluster.domain }}
    - {{ include "warren.nodesDomain" . }}
    - "*.{{ include "warren.nodesDomain" . }}"
    {{- $api := include "warren.api" . | fromJson }}
    {{- if not $api.isOnService }}
    - {{ $api.service }}.{{ $services }}
    {{- end }}
    {{- range .Values.tls.hosts }}
    - {{ . | quote }}
    {{- end }}
{{- end }}
