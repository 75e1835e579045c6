{{- $ports := include "warren.ports" . | fromJsonArray -}}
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
    {{- range $ports }}
    {{- if .isOpen }}
    - name: {{ .name }}
      port: {{ .port }}
      targetPort: {{ .name }}
    {{- end }}
    {{- end }}
    {{- range $name, $port := include "warren.processPorts" . | fromJson }}
    - name: {{ $name }}
      port: {{ int $port }}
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
  {{- range $field, $value := omit .Values.service "type" "amqpPort" "amqpsPort" "httpPort" "httpsPort" "mqttPort" "mqttsPort" "webMqttPort" "webMqttsPort" "stompPort" "stompsPort" "webStompPort" "webStompsPort" "streamPort" "streamsPort" "omitPorts" "nodePorts" "annotations" "labels" }}
  {{- if or $value (kindIs "bool" $value) }}
  {{- dict $field $value | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  selector: {{- include "warren.selector" . | nindent 4 }}
  ports:
    {{- range $ports }}
    {{- if .isOnService }}
    - name: {{ .name }}
      port: {{ .servicePort }}
      targetPort: {{ .name }}
      {{- with get ($.Values.service.nodePorts | default dict) .key }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
    {{- end }}
{{- $api := include "warren.api" . | fromJson }}
{{- if not $api.isOnService }}
---
# The HTTP API for the chart's jobs and routes. Whatever service.type says, it stays inside the Kubernetes cluster.
apiVersion: v1
kind: Service
metadata:
  name: {{ $api.service }}
  labels: {{- include "warren.labels" . | nindent 4 }}
spec:
  selector: {{- include "warren.selector" . | nindent 4 }}
  ports:
    - name: {{ $api.name }}
      port: {{ $api.servicePort }}
      targetPort: {{ $api.name }}
{{- end }}
