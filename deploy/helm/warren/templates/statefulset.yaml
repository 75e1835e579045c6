{{- /* Nothing in the pod template may depend on replicaCount or cluster.replicas: a change of it restarts all pods. */ -}}
{{- $envFrom := include "warren.list" (list . "envFrom") | fromJsonArray -}}
{{- $initContainers := include "warren.list" (list . "initContainers") | fromJsonArray -}}
{{- $api := include "warren.api" . | fromJson -}}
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
  # so that it has caught up with what it missed. The Job of rollout.yaml replaces the pods that are not ready.
  updateStrategy:
    type: RollingUpdate
    # Without it, a pod that is deleted before its turn can come back with the old template.
    rollingUpdate: {}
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
      labels: {{- include "warren.labelsWith" (list . .Values.podLabels) | nindent 8 }}
      {{- $annotations := include "warren.podAnnotations" . | fromJson }}
      {{- /* A node imports definitions when it starts, so a change of them restarts the pods. */}}
      {{- with include "warren.inlineDefinitions" . }}{{ $_ := set $annotations "checksum/definitions" (sha256sum .) }}{{ end }}
      annotations: {{- include "warren.texts" $annotations | nindent 8 }}
    spec:
      serviceAccountName: {{ include "warren.serviceAccount" . }}
      automountServiceAccountToken: false
      # Variables like WARREN_PORT, which Kubernetes makes of services, are no settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ int64 .Values.terminationGracePeriodSeconds }}
      {{- with include "warren.imagePullSecrets" . }}{{ . | nindent 6 }}{{ end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      securityContext: {{- include "warren.podSecurityContext" . | nindent 8 }}
      {{- if or (include "warren.readsZone" .) (.Values.restore).backup $initContainers }}
      initContainers:
        {{- /* First, so that a restore finds what they prepare. */}}
        {{- with $initContainers }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- if include "warren.readsZone" . }}
        - name: zone
          {{- include "warren.container" . | nindent 10 }}
          command:
            - python3
            - -c
            - |
              {{- .Files.Get "files/zone.py" | trim | nindent 14 }}
            - {{ include "warren.fullname" . }}-nodes
            - /var/run/kubernetes
            - /run/pod/zone
          env:
            {{- include "warren.fieldVariable" (list "POD_HOST" "spec.nodeName") | nindent 12 }}
            {{- include "warren.fieldVariable" (list "POD_ZONE" "metadata.labels['topology.kubernetes.io/zone']") | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - name: warren-pod
              mountPath: /run/pod
            # Only this container gets a token.
            - name: warren-api-access
              mountPath: /var/run/kubernetes
              readOnly: true
        {{- end }}
        {{- if (.Values.restore).backup }}
        - name: restore
          {{- include "warren.container" . | nindent 10 }}
          command:
            - bash
            - -c
            - |
              {{- .Files.Get "files/restore.sh" | trim | nindent 14 }}
            - restore
            - {{ $api.name }}://{{ include "warren.apiAddress" . }}
            - {{ include "warren.backupTarget" .Values.restore | quote }}
            {{- if ne .Values.restore.backup "latest" }}
            - {{ printf "--backup=%s" .Values.restore.backup | quote }}
            {{- end }}
            {{- if .Values.restore.identitySecret }}
            - --identity=/var/run/backup-key/identity
            {{- end }}
          env: {{- include "warren.nodeEnv" . | nindent 12 }}
          {{- if or $envFrom .Values.restore.existingSecret }}
          envFrom:
            {{- with $envFrom }}{{ toYaml . | nindent 12 }}{{ end }}
            {{- with include "warren.backupEnvFrom" .Values.restore }}{{ . | nindent 12 }}{{ end }}
          {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            {{- include "warren.nodeMounts" . | nindent 12 }}
            {{- include "warren.backupMount" .Values.restore | nindent 12 }}
            {{- if .Values.restore.identitySecret }}
            - name: warren-backup-key
              mountPath: /var/run/backup-key
              readOnly: true
            {{- end }}
        {{- end }}
      {{- end }}
      containers:
        - name: warren
          {{- include "warren.container" . | nindent 10 }}
          env: {{- include "warren.nodeEnv" . | nindent 12 }}
          {{- with $envFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            {{- range include "warren.ports" . | fromJsonArray }}
            {{- if .isOpen }}
            - name: {{ .name }}
              containerPort: {{ .port }}
            {{- end }}
            {{- end }}
            {{- range $name, $port := include "warren.processPorts" . | fromJson }}
            - name: {{ $name }}
              containerPort: {{ int $port }}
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
                  - "{{ (include "warren.port" (list . "http") | fromJson).port }}"
                  - {{ max 0 (sub (int64 .Values.terminationGracePeriodSeconds) 20) | quote }}
          {{- if ne (toString (.Values.startupProbe).enabled) "false" }}
          # A start takes up to 5 minutes where much was written before; only then is a node that does not answer restarted.
          startupProbe:
            httpGet:
              path: /health/live
              port: {{ $api.name }}
              scheme: {{ upper $api.name }}
            {{- include "warren.probeTiming" (list .Values.startupProbe (dict "periodSeconds" 2 "failureThreshold" 150)) | nindent 12 }}
          {{- end }}
          {{- if ne (toString (.Values.livenessProbe).enabled) "false" }}
          # Liveness means that the process answers, whatever the other nodes do: a restart would not bring them back.
          livenessProbe:
            httpGet:
              path: /health/live
              port: {{ $api.name }}
              scheme: {{ upper $api.name }}
            {{- include "warren.probeTiming" (list .Values.livenessProbe (dict "periodSeconds" 10 "timeoutSeconds" 5 "failureThreshold" 6)) | nindent 12 }}
          {{- end }}
          {{- if ne (toString (.Values.readinessProbe).enabled) "false" }}
          # Clients are sent to nodes that are ready, and a rolling restart and the disruption budget count them. A node
          # without a majority is not ready. A standby and a retired primary pass: they must be updated, and reach each
          # other through their Services. They refuse connections on the ports for clients.
          readinessProbe:
            httpGet:
              path: /health/ready?standbyok=true
              port: {{ $api.name }}
              scheme: {{ upper $api.name }}
            {{- include "warren.probeTiming" (list .Values.readinessProbe (dict "periodSeconds" 2 "timeoutSeconds" 3 "failureThreshold" 2)) | nindent 12 }}
          {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts: {{- include "warren.nodeMounts" . | nindent 12 }}
        {{- /* After the node: of two ports with one name, a Service takes the first. */}}
        {{- with include "warren.list" (list . "sidecars") | fromJsonArray }}{{ toYaml . | nindent 8 }}{{ end }}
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
        {{- if include "warren.hasStandbyFiles" . }}
        - name: warren-standby
          projected:
            defaultMode: 0440
            sources:
              {{- with .Values.standby.caSecret }}
              - secret:
                  name: {{ . | quote }}
                  items: [{key: {{ $.Values.standby.caSecretKey | default "ca.crt" | quote }}, path: ca.crt}]
              {{- end }}
              {{- with .Values.standby.certificateSecret }}
              - secret:
                  name: {{ . | quote }}
                  items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
              {{- end }}
        {{- end }}
        {{- if include "warren.readsZone" . }}
        - name: warren-pod
          emptyDir: {}
        {{- include "warren.apiAccessVolume" . | nindent 8 }}
        {{- end }}
        {{- if (.Values.restore).backup }}
        {{- include "warren.backupVolume" .Values.restore | nindent 8 }}
        {{- with .Values.restore.identitySecret }}
        - name: warren-backup-key
          secret:
            secretName: {{ . | quote }}
            # So that pods still start when the key has been removed after the restore.
            optional: true
        {{- end }}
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
            storage: {{ include "warren.claimSize" . }}
  {{- end }}
