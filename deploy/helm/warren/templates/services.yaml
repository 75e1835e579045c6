# Headless, for peer discovery: names of pods, also of those that are not ready, or a cluster that
# was stopped as a whole could never find itself again.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "warren.fullname" . }}-nodes
  labels: {{- include "warren.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "warren.selector" . | nindent 4 }}
  ports:
    - name: cluster
      port: 7672
      targetPort: cluster
    {{- range $name, $port := include "warren.processPorts" . | fromJson }}
    - name: {{ $name }}
      port: {{ int $port }}
    {{- end }}
    - name: amqp
      port: 5672
      targetPort: amqp
    - name: http
      port: 15672
      targetPort: http
    - name: metrics
      port: 15692
      targetPort: metrics
    {{- if include "warren.tlsSecret" . }}
    - name: amqps
      port: 5671
      targetPort: amqps
    - name: https
      port: 15671
      targetPort: https
    {{- end }}
    {{- range include "warren.optionalPorts" . | fromJsonArray }}
    - name: {{ .name }}
      port: {{ .port }}
      targetPort: {{ .name }}
    {{- end }}
---
# For clients: any node that is ready serves any queue.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "warren.fullname" . }}
  labels: {{- include "warren.labelsWith" (list . .Values.service.labels) | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- include "warren.texts" . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- /* The other values of `service` are fields of Kubernetes. An empty one is left to its default. */}}
  {{- range $field, $value := omit .Values.service "type" "amqpPort" "amqpsPort" "httpPort" "httpsPort" "mqttPort" "mqttsPort" "webMqttPort" "webMqttsPort" "stompPort" "stompsPort" "webStompPort" "webStompsPort" "streamPort" "streamsPort" "nodePorts" "annotations" "labels" }}
  {{- if or $value (kindIs "bool" $value) }}
  {{- dict $field $value | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  selector: {{- include "warren.selector" . | nindent 4 }}
  ports:
    - name: amqp
      port: {{ .Values.service.amqpPort }}
      targetPort: amqp
      {{- with (.Values.service.nodePorts).amqp }}
      nodePort: {{ . }}
      {{- end }}
    - name: http
      port: {{ .Values.service.httpPort }}
      targetPort: http
      {{- with (.Values.service.nodePorts).http }}
      nodePort: {{ . }}
      {{- end }}
    {{- if include "warren.tlsSecret" . }}
    - name: amqps
      port: {{ .Values.service.amqpsPort | default 5671 }}
      targetPort: amqps
      {{- with (.Values.service.nodePorts).amqps }}
      nodePort: {{ . }}
      {{- end }}
    - name: https
      port: {{ .Values.service.httpsPort | default 15671 }}
      targetPort: https
      {{- with (.Values.service.nodePorts).https }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
    {{- range include "warren.optionalPorts" . | fromJsonArray }}
    - name: {{ .name }}
      port: {{ get $.Values.service (printf "%sPort" .key) | default .port }}
      targetPort: {{ .name }}
      {{- with get ($.Values.service.nodePorts | default dict) .key }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
