{{/* What the container of a node shares with the one that restores its data. */}}

{{/* The settings that the chart sets itself unless `settings` does. */}}
{{- define "warren.ownSettings" -}}
name cluster_name peers shards replicas data amqp http metrics_tls cluster default_user default_password hold_upgrade
{{- end }}

{{- define "warren.nodeEnv" -}}
{{- $settings := .Values.settings | default dict | deepCopy -}}
{{- /* Stream clients connect to the address that a node names. That of the Service outlives any pod. */ -}}
{{- if (.Values.stream).enabled -}}
{{- $advertised := dict
  "stream_advertised_host" (printf "%s.%s.svc" (include "warren.fullname" .) .Release.Namespace)
  "stream_advertised_port" (.Values.service.streamPort | default 5552)
  "stream_advertised_tls_port" (.Values.service.streamsPort | default 5551)
-}}
{{- range $name, $value := $advertised -}}
{{- if not (hasKey $settings $name) -}}
{{- $_ := set $settings $name $value -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $own := include "warren.ownSettings" . | splitList " " -}}
- name: WARREN_NAME
  {{- if $settings.name }}
  value: {{ include "warren.text" $settings.name | quote }}
  {{- else }}
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
  {{- end }}
- name: WARREN_CLUSTER_NAME
  value: {{ include "warren.clusterName" . | quote }}
- name: WARREN_PEERS
  {{- if $settings.peers }}
  value: {{ $settings.peers | quote }}
  {{- else }}
  {{- include "warren.fromFormation" (list . "peers") | nindent 2 }}
  {{- end }}
- name: WARREN_CLUSTER_SECRET
  valueFrom:
    secretKeyRef:
      name: {{ include "warren.clusterSecret" . }}
      key: {{ and .Values.cluster.existingSecret .Values.cluster.existingSecretKey | default "secret" | toYaml }}
- name: WARREN_SHARDS
  value: {{ include "warren.shards" . | quote }}
- name: WARREN_REPLICAS
  {{- if $settings.replicas }}
  value: {{ include "warren.replicas" . | quote }}
  {{- else }}
  {{- include "warren.fromFormation" (list . "cluster.replicas") | nindent 2 }}
  {{- end }}
- name: WARREN_DATA
  value: {{ $settings.data | default "/data/warren" | quote }}
{{- range include "warren.ports" . | fromJsonArray }}
- name: {{ .variable }}
  value: {{ .address | quote }}
{{- end }}
- name: WARREN_DEFAULT_USER
  {{- include "warren.login" (list . "user") | nindent 2 }}
- name: WARREN_DEFAULT_PASSWORD
  {{- include "warren.login" (list . "password") | nindent 2 }}
{{- if include "warren.tlsSecret" . }}
- name: WARREN_TLS_CERTIFICATE_FILE
  value: {{ include "warren.tlsFile" (list . "certificate") }}
- name: WARREN_TLS_KEY_FILE
  value: {{ include "warren.tlsFile" (list . "key") }}
{{- if .Values.tls.clientCertificates }}
- name: WARREN_TLS_CA_FILE
  value: {{ include "warren.tlsFile" (list . "ca") }}
{{- end }}
{{- if .Values.tls.betweenNodes }}
- name: WARREN_CLUSTER_CERTIFICATE_FILE
  value: {{ include "warren.tlsFile" (list . "certificate") }}
- name: WARREN_CLUSTER_KEY_FILE
  value: {{ include "warren.tlsFile" (list . "key") }}
- name: WARREN_CLUSTER_CA_FILE
  value: {{ include "warren.tlsFile" (list . "ca") }}
{{- end }}
{{- end }}
{{- if include "warren.holdsUpgrade" . }}
- name: WARREN_HOLD_UPGRADE
  value: {{ include "warren.text" $settings.hold_upgrade | quote }}
{{- end }}
{{- if (.Values.standby).of }}
{{- with .Values.standby }}
- name: WARREN_STANDBY_OF
  value: {{ join "," .of | quote }}
- name: WARREN_STANDBY_PASSWORD
  valueFrom:
    secretKeyRef:
      name: {{ .existingSecret | quote }}
      key: {{ .existingSecretKey | default "password" | quote }}
{{- if .caSecret }}
- name: WARREN_STANDBY_CA_FILE
  value: /standby/ca.crt
{{- end }}
{{- if .certificateSecret }}
- name: WARREN_STANDBY_CERTIFICATE_FILE
  value: /standby/tls.crt
- name: WARREN_STANDBY_KEY_FILE
  value: /standby/tls.key
{{- end }}
{{- end }}
{{- end }}
{{- with (.Values.oauth).existingSecret }}
- name: WARREN_SSO_CLIENT_SECRET
  valueFrom:
    secretKeyRef:
      name: {{ . | quote }}
      key: {{ $.Values.oauth.existingSecretKey | default "client-secret" | quote }}
{{- end }}
{{- if include "warren.hasDefinitions" . }}
- name: WARREN_DEFINITIONS
  value: /definitions/{{ include "warren.definitionsKey" . }}
{{- end }}
{{- if and (gt (include "warren.processes" . | int) 1) (not (hasKey $settings "processes")) }}
- name: WARREN_PROCESSES
  value: {{ include "warren.processes" . | quote }}
{{- end }}
{{- /* The image's entrypoint makes settings of these. A WARREN_ variable of `settings` or `envFrom` takes precedence. */}}
{{ include "warren.fieldVariable" (list "POD_HOST" "spec.nodeName") }}
{{ include "warren.fieldVariable" (list "POD_ZONE" "metadata.labels['topology.kubernetes.io/zone']") }}
- name: POD_ZONE_FILE
  value: /run/pod/zone
{{- if not (or $settings.peers $settings.name) }}
- name: POD_SEEDS
  value: {{ include "warren.nodesDomain" . }}:{{ include "warren.clusterPort" . }}
- name: POD_ADVERTISE
  value: $(WARREN_NAME).{{ include "warren.nodesDomain" . }}:{{ include "warren.clusterPort" . }}
{{- end }}
{{- /* Kubernetes refuses to apply a variable twice. */}}
{{- range $name, $value := $settings }}
{{- if not (has $name $own) }}
- name: WARREN_{{ upper $name }}
  value: {{ ternary (join "," $value) (include "warren.text" $value) (kindIs "slice" $value) | quote }}
{{- end }}
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "warren.holdsUpgrade" -}}
{{- $isSet := not (has ((.Values.settings).hold_upgrade | default false | toString | lower) (list "false" "0" "no" "off")) }}
{{- if $isSet }}true{{ end }}
{{- end }}

{{- define "warren.processes" -}}
{{- $wanted := (.Values.settings).processes | default .Values.processes | default 1 | toString -}}
{{- if eq $wanted "auto" -}}
{{- $cpu := ((.Values.resources).limits).cpu | default ((.Values.resources).requests).cpu | default 1 | toString -}}
{{- $count := divf (trimSuffix "m" $cpu) (ternary 1000 1 (hasSuffix "m" $cpu)) | floor | int -}}
{{- with ((.Values.resources).limits).memory -}}
{{- $count = min $count (div (include "warren.bytes" (ternary (int64 . | toString) (toString .) (kindIs "float64" .)) | int64) 536870912) -}}
{{- end -}}
{{- max 1 (min $count 8) -}}
{{- else -}}
{{- $wanted -}}
{{- end -}}
{{- end }}

{{- define "warren.nodeMounts" -}}
- name: data
  mountPath: /data
- name: tmp
  mountPath: /tmp
{{- if include "warren.readsZone" . }}
- name: warren-pod
  mountPath: /run/pod
  readOnly: true
{{- end }}
{{- if include "warren.tlsSecret" . }}
- name: tls
  mountPath: /tls
  readOnly: true
{{- end }}
{{- if include "warren.hasDefinitions" . }}
- name: definitions
  mountPath: /definitions
  readOnly: true
{{- end }}
{{- if (.Values.oauth).existingConfigMap }}
- name: oauth
  mountPath: /oauth
  readOnly: true
{{- end }}
{{- if include "warren.hasStandbyFiles" . }}
- name: warren-standby
  mountPath: /standby
  readOnly: true
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "warren.hasDefinitions" -}}
{{- if or (include "warren.definitionsSecret" .) (.Values.definitions).existingConfigMap }}true{{ end }}
{{- end }}

{{- define "warren.hasStandbyFiles" -}}
{{- with .Values.standby }}{{ if and .of (or .caSecret .certificateSecret) }}true{{ end }}{{ end }}
{{- end }}

{{/* Not empty if an init container may ask the API server for the zone of its machine. */}}
{{- define "warren.readsZone" -}}
{{- include "warren.createsRoles" . }}
{{- end }}

{{/* Takes a list of the variable's name and a field of the pod. */}}
{{- define "warren.fieldVariable" -}}
- name: {{ first . }}
  valueFrom:
    fieldRef:
      fieldPath: {{ last . }}
{{- end }}

{{/* A container reads it at its start, so a change restarts no pod. Takes a list of the root and a key of formation.yaml. */}}
{{- define "warren.fromFormation" -}}
valueFrom:
  configMapKeyRef:
    name: {{ include "warren.fullname" (first .) }}-formation
    key: {{ last . }}
{{- end }}
