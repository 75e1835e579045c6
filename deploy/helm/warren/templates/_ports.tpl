{{/* The ports of a node. Variables, probes, Services, the network policy, jobs and notes all take them from here. */}}

{{/*
All ports on which a node listens, in JSON. Each has:
  name, variable  its name in Kubernetes, and the variable that opens it
  key             what the values of `service` call it; only ports for clients have one
  address, port   where the node listens
  isOpen          other pods can reach it
  servicePort     its port on the Service for clients
  isOnService     that Service has it
*/}}
{{- define "warren.ports" -}}
{{- $settings := .Values.settings | default dict }}
{{- $hasTls := include "warren.tlsSecret" . }}
{{- $ports := list }}
{{- range list
  (dict "on" true "name" "amqp" "key" "amqp" "port" 5672 "variable" "WARREN_AMQP" "isPlain" true)
  (dict "on" true "name" "http" "key" "http" "port" 15672 "variable" "WARREN_HTTP" "isPlain" true)
  (dict "on" true "name" "metrics" "port" 15692 "variable" "WARREN_METRICS")
  (dict "on" $settings.metrics_tls "name" "metrics-tls" "variable" "WARREN_METRICS_TLS")
  (dict "on" true "name" "cluster" "port" 7672 "variable" "WARREN_CLUSTER")
  (dict "on" $hasTls "name" "amqps" "key" "amqps" "port" 5671 "variable" "WARREN_AMQPS")
  (dict "on" $hasTls "name" "https" "key" "https" "port" 15671 "variable" "WARREN_HTTPS")
  (dict "on" (.Values.mqtt).enabled "name" "mqtt" "key" "mqtt" "port" 1883 "variable" "WARREN_MQTT" "isPlain" true)
  (dict "on" (and $hasTls (.Values.mqtt).enabled) "name" "mqtts" "key" "mqtts" "port" 8883 "variable" "WARREN_MQTTS")
  (dict "on" (.Values.mqtt).webSocket "name" "web-mqtt" "key" "webMqtt" "port" 15675 "variable" "WARREN_WEB_MQTT" "isPlain" true)
  (dict "on" (and $hasTls (.Values.mqtt).webSocket) "name" "web-mqtts" "key" "webMqtts" "port" 15676 "variable" "WARREN_WEB_MQTTS")
  (dict "on" (.Values.stomp).enabled "name" "stomp" "key" "stomp" "port" 61613 "variable" "WARREN_STOMP" "isPlain" true)
  (dict "on" (and $hasTls (.Values.stomp).enabled) "name" "stomps" "key" "stomps" "port" 61614 "variable" "WARREN_STOMPS")
  (dict "on" (.Values.stomp).webSocket "name" "web-stomp" "key" "webStomp" "port" 15674 "variable" "WARREN_WEB_STOMP" "isPlain" true)
  (dict "on" (and $hasTls (.Values.stomp).webSocket) "name" "web-stomps" "key" "webStomps" "port" 15673 "variable" "WARREN_WEB_STOMPS")
  (dict "on" (.Values.stream).enabled "name" "stream" "key" "stream" "port" 5552 "variable" "WARREN_STREAM" "isPlain" true)
  (dict "on" (and $hasTls (.Values.stream).enabled) "name" "streams" "key" "streams" "port" 5551 "variable" "WARREN_STREAMS")
}}
{{- if .on }}
{{- $host := ternary "127.0.0.1" "0.0.0.0" (not (empty (and .isPlain ($.Values.tls).only))) }}
{{- $address := get $settings (replace "-" "_" .name) | default (printf "%s:%v" $host .port) | include "warren.text" }}
{{- /* Of several addresses, the first that is not on loopback counts. A bare port is on loopback. */}}
{{- $all := nospace $address | splitList "," | compact }}
{{- $open := list }}
{{- range $all }}{{ if not (regexMatch `^(127\.|localhost:|\[::1\]:|[0-9]+$)` .) }}{{ $open = append $open . }}{{ end }}{{ end }}
{{- $port := $open | default $all | first | regexFind "[0-9]+$" | int }}
{{- $isOmitted := has .key ($.Values.service.omitPorts | default list) }}
{{- $ports = append $ports (dict
  "name" .name "variable" .variable "key" .key "address" $address "port" $port "isOpen" (not (empty $open))
  "servicePort" (get $.Values.service (print .key "Port") | default .port | int)
  "isOnService" (not (empty (and .key $open (not $isOmitted))))) }}
{{- end }}
{{- end }}
{{- toJson $ports }}
{{- end }}

{{/* One of them in JSON, which is empty if it is off. Takes a list of the root and its name. */}}
{{- define "warren.port" -}}
{{- $found := dict }}
{{- range include "warren.ports" (first .) | fromJsonArray }}{{ if eq .name (last $) }}{{ $found = . }}{{ end }}{{ end }}
{{- toJson $found }}
{{- end }}

{{/* The port through which probes, jobs and routes reach the HTTP API, in JSON. Its name is also its scheme, and `service`
names the Service that has it. */}}
{{- define "warren.api" -}}
{{- $port := include "warren.port" (list . "http") | fromJson }}
{{- if not $port.isOpen }}{{ $port = include "warren.port" (list . "https") | fromJson | default $port }}{{ end }}
{{- set $port "service" (print (include "warren.fullname" .) (ternary "" "-api" $port.isOnService)) | toJson }}
{{- end }}

{{/* Where jobs call the HTTP API. A certificate names the Service with its namespace. */}}
{{- define "warren.apiAddress" -}}
{{- $api := include "warren.api" . | fromJson }}
{{- $api.service }}{{ if eq $api.name "https" }}.{{ .Release.Namespace }}.svc{{ end }}:{{ $api.servicePort }}
{{- end }}

{{- define "warren.clusterPort" -}}
{{- (include "warren.port" (list . "cluster") | fromJson).port }}
{{- end }}

{{/* The cluster ports of the processes after the first, by name, as JSON. */}}
{{- define "warren.processPorts" -}}
{{- $step := (.Values.settings).cluster_port_step | default 100 | int -}}
{{- $ports := dict -}}
{{- range untilStep 1 (include "warren.processes" . | int) 1 -}}
{{- $_ := set $ports (printf "cluster-%d" (add1 .)) (add (include "warren.clusterPort" $) (mul . $step)) -}}
{{- end -}}
{{- toJson $ports -}}
{{- end }}

{{/* The annotations of the nodes' pods. `--reuse-values` hands on the HTTP port from the defaults of earlier charts, which
the network policy and `tls.only` close to Prometheus. The metrics port has the same path. */}}
{{- define "warren.podAnnotations" -}}
{{- $annotations := include "warren.texts" .Values.podAnnotations | fromYaml }}
{{- if and (eq (get $annotations "prometheus.io/port") "15672") (eq (get $annotations "prometheus.io/path") "/metrics") }}
{{- $_ := set $annotations "prometheus.io/port" "15692" }}
{{- end }}
{{- toJson (merge $annotations (dict "kubectl.kubernetes.io/default-container" "warren")) }}
{{- end }}
