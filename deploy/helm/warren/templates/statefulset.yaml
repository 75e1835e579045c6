{{- $settings := .Values.settings | default dict | deepCopy -}}
{{- /* Nodes get a renamed setting under its old name, which the images of earlier releases know too. */ -}}
{{- range $name, $old := dict "oauth_ca_file" "oauth_authority_file" -}}
{{- with get $settings $name -}}
{{- if ne (toString .) (get $settings $old | default . | toString) -}}
{{- fail (printf "settings.%s and its old name settings.%s have different values: remove one of them" $name $old) -}}
{{- end -}}
{{- $_ := set $settings $old . -}}
{{- end -}}
{{- $_ := unset $settings $name -}}
{{- end -}}
{{- /* The settings that the chart sets itself unless `settings` does. */ -}}
{{- $own := list "name" "cluster_name" "peers" "shards" "replicas" "data" "amqp" "http" "cluster" "default_user" "default_password" -}}
{{- $hasDefinitions := or (include "warren.definitionsSecret" .) (.Values.definitions).existingConfigMap -}}
{{- $flags := list -}}
{{- range $own -}}
{{- if hasKey $settings . -}}
{{- $flags = append $flags (printf "--%s=%s" (replace "_" "-" .) (include "warren.text" (get $settings .))) -}}
{{- end -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "warren.fullname" . }}
  labels: {{- include "warren.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "warren.fullname" . }}-nodes
  replicas: {{ .Values.replicaCount }}
  # All nodes start at once: the first one alone has no majority, and would wait for the others for ever.
  podManagementPolicy: Parallel
  # One node after the other, from the last to the first. Each must have been ready for 10 s before the next one stops,
  # so that it has caught up with what it missed.
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: 10
  {{- if and (include "warren.isPersistent" .) (semverCompare ">=1.27.0-0" .Capabilities.KubeVersion.Version) }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: {{ .Values.persistence.whenDeleted }}
    # All nodes can be stopped by scaling to 0, and must find their data afterwards.
    whenScaled: Retain
  {{- end }}
  selector:
    matchLabels: {{- include "warren.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "warren.labels" . | nindent 8 }}
      {{- $annotations := deepCopy (.Values.podAnnotations | default dict) }}
      {{- /* A node imports definitions when it starts, so a change of them restarts the pods. */}}
      {{- with include "warren.inlineDefinitions" . }}{{ $_ := set $annotations "checksum/definitions" (sha256sum .) }}{{ end }}
      {{- with $annotations }}
      annotations: {{- include "warren.texts" . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "warren.serviceAccount" . }}
      automountServiceAccountToken: false
      # Variables like WARREN_PORT, which Kubernetes makes of services, are no settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ int64 .Values.terminationGracePeriodSeconds }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      securityContext: {{- include "warren.podSecurityContext" . | nindent 8 }}
      containers:
        - name: warren
          image: "{{ .Values.image.repository }}:{{ default .Chart.AppVersion .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          {{- with $flags }}
          # Chart 0.1.0 had these variables twice. The patch of an upgrade that removes one of the two removes both.
          args: {{- prepend . "serve" | toYaml | nindent 12 }}
          {{- end }}
          env:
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
              value: {{ $settings.peers | default (include "warren.peers" .) | quote }}
            - name: WARREN_CLUSTER_SECRET
              valueFrom:
                secretKeyRef:
                  name: {{ include "warren.clusterSecret" . }}
                  key: {{ and .Values.cluster.existingSecret .Values.cluster.existingSecretKey | default "secret" | toYaml }}
            - name: WARREN_SHARDS
              value: {{ include "warren.shards" . | quote }}
            - name: WARREN_REPLICAS
              value: {{ include "warren.replicas" . | quote }}
            - name: WARREN_DATA
              value: {{ $settings.data | default "/data/warren" | quote }}
            - name: WARREN_AMQP
              value: {{ $settings.amqp | default "0.0.0.0:5672" | quote }}
            - name: WARREN_HTTP
              value: {{ $settings.http | default "0.0.0.0:15672" | quote }}
            - name: WARREN_METRICS
              value: "0.0.0.0:15692"
            - name: WARREN_CLUSTER
              value: {{ $settings.cluster | default "0.0.0.0:7672" | quote }}
            - name: WARREN_DEFAULT_USER
              {{- include "warren.login" (list . "user") | nindent 14 }}
            - name: WARREN_DEFAULT_PASSWORD
              {{- include "warren.login" (list . "password") | nindent 14 }}
            {{- if include "warren.tlsSecret" . }}
            - name: WARREN_AMQPS
              value: "0.0.0.0:5671"
            - name: WARREN_HTTPS
              value: "0.0.0.0:15671"
            - name: WARREN_TLS_CERTIFICATE_FILE
              value: {{ include "warren.tlsFile" (list . "certificate") }}
            - name: WARREN_TLS_KEY_FILE
              value: {{ include "warren.tlsFile" (list . "key") }}
            {{- if .Values.tls.clientCertificates }}
            - name: WARREN_TLS_AUTHORITY_FILE
              value: {{ include "warren.tlsFile" (list . "ca") }}
            {{- end }}
            {{- if .Values.tls.betweenNodes }}
            - name: WARREN_CLUSTER_CERTIFICATE_FILE
              value: {{ include "warren.tlsFile" (list . "certificate") }}
            - name: WARREN_CLUSTER_KEY_FILE
              value: {{ include "warren.tlsFile" (list . "key") }}
            - name: WARREN_CLUSTER_AUTHORITY_FILE
              value: {{ include "warren.tlsFile" (list . "ca") }}
            {{- end }}
            {{- end }}
            {{- if $hasDefinitions }}
            - name: WARREN_DEFINITIONS
              value: /definitions/{{ include "warren.definitionsKey" . }}
            {{- end }}
            {{- /* Kubernetes refuses to apply a variable twice, and `rejoin` has no effect any more. */}}
            {{- range $name, $value := omit $settings "rejoin" }}
            {{- if not (has $name $own) }}
            - name: WARREN_{{ upper $name }}
              value: {{ ternary (join "," $value) (include "warren.text" $value) (kindIs "slice" $value) | quote }}
            {{- end }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: amqp
              containerPort: 5672
            - name: http
              containerPort: 15672
            - name: metrics
              containerPort: 15692
            - name: cluster
              containerPort: 7672
            {{- if include "warren.tlsSecret" . }}
            - name: amqps
              containerPort: 5671
            - name: https
              containerPort: 15671
            {{- end }}
          lifecycle:
            preStop:
              exec:
                # The last 20 s of the grace period are for the stop itself.
                command:
                  - bash
                  - -c
                  - |
                    {{- .Files.Get "files/pre-stop.sh" | trim | nindent 20 }}
                  - pre-stop
                  - "15672"
                  - {{ max 0 (sub (int64 .Values.terminationGracePeriodSeconds) 20) | quote }}
          {{- if ne (toString (.Values.startupProbe).enabled) "false" }}
          # A start takes up to 5 minutes where much was written before; only then is a node that does not answer restarted.
          startupProbe:
            httpGet:
              path: /health/live
              port: http
            {{- include "warren.probeTiming" (list .Values.startupProbe (dict "periodSeconds" 2 "failureThreshold" 150)) | nindent 12 }}
          {{- end }}
          {{- if ne (toString (.Values.livenessProbe).enabled) "false" }}
          # Liveness means that the process answers, whatever the other nodes do: a restart would not bring them back.
          livenessProbe:
            httpGet:
              path: /health/live
              port: http
            {{- include "warren.probeTiming" (list .Values.livenessProbe (dict "periodSeconds" 10 "timeoutSeconds" 5 "failureThreshold" 6)) | nindent 12 }}
          {{- end }}
          {{- if ne (toString (.Values.readinessProbe).enabled) "false" }}
          # Clients are sent to nodes that are ready, and a rolling restart and the disruption budget count them. A node
          # without a majority is not ready.
          readinessProbe:
            httpGet:
              path: /health/ready
              port: http
            {{- include "warren.probeTiming" (list .Values.readinessProbe (dict "periodSeconds" 2 "timeoutSeconds" 3 "failureThreshold" 2)) | nindent 12 }}
          {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /data
            - name: tmp
              mountPath: /tmp
            {{- if include "warren.tlsSecret" . }}
            - name: tls
              mountPath: /tls
              readOnly: true
            {{- end }}
            {{- if $hasDefinitions }}
            - name: definitions
              mountPath: /definitions
              readOnly: true
            {{- end }}
            {{- if (.Values.oauth).existingConfigMap }}
            - name: oauth
              mountPath: /oauth
              readOnly: true
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- if not (include "warren.isPersistent" .) }}
        - name: data
          emptyDir: {}
        {{- end }}
        - name: tmp
          emptyDir: {}
        {{- with include "warren.tlsSecret" . }}
        - name: tls
          secret:
            secretName: {{ . }}
            defaultMode: 0440
        {{- end }}
        {{- if include "warren.definitionsSecret" . }}
        - name: definitions
          secret:
            secretName: {{ include "warren.definitionsSecret" . }}
        {{- else if (.Values.definitions).existingConfigMap }}
        - name: definitions
          configMap:
            name: {{ .Values.definitions.existingConfigMap }}
        {{- end }}
        {{- with (.Values.oauth).existingConfigMap }}
        - name: oauth
          configMap:
            name: {{ . }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- if ne (include "warren.spread" .) "off" }}
      topologySpreadConstraints:
        {{- $when := ternary "ScheduleAnyway" "DoNotSchedule" (eq .Values.spread "soft") }}
        {{- $keys := list "kubernetes.io/hostname" }}
        {{- if eq .Values.spread "zones" }}{{ $keys = prepend $keys "topology.kubernetes.io/zone" }}{{ end }}
        {{- range $keys }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: {{ $when }}
          labelSelector:
            matchLabels: {{- include "warren.selector" $ | nindent 14 }}
        {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- include "warren.texts" . | nindent 8 }}
      {{- end }}
      {{- with include "warren.affinity" . }}
      affinity: {{- . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
  {{- if include "warren.isPersistent" . }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {{- include "warren.selector" . | nindent 10 }}
        {{- with .Values.persistence.annotations }}
        annotations: {{- include "warren.texts" . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: {{- toYaml .Values.persistence.accessModes | nindent 10 }}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
