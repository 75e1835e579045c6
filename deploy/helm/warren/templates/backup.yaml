{{- if (.Values.backup).schedule }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "warren.fullname" . }}-backup
  labels: {{- include "warren.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  {{- with .Values.backup.timeZone }}
  timeZone: {{ . | quote }}
  {{- end }}
  suspend: {{ eq (int .Values.replicaCount) 0 }}
  # A target takes one writer at a time.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      {{- with dig "activeDeadlineSeconds" 21600 .Values.backup | int64 }}
      # Else one Job that never ends would keep all later ones from starting.
      activeDeadlineSeconds: {{ . }}
      {{- end }}
      template:
        metadata: {{- include "warren.jobPodMetadata" (list . "backup") | nindent 10 }}
        spec:
          {{- include "warren.jobPodSpec" . | nindent 10 }}
          serviceAccountName: {{ include "warren.backupAccount" . }}
          containers:
            - name: backup
              {{- include "warren.jobContainer" . | nindent 14 }}
              env: {{- include "warren.jobEnv" . | nindent 16 }}
              {{- with include "warren.backupEnvFrom" .Values.backup }}
              envFrom: {{- . | nindent 16 }}
              {{- end }}
              command: [bash, -euo, pipefail, -c]
              args:
                - |
                  {{- include "warren.exportUrl" . | nindent 18 }}
                  {{- with include "warren.onStandby" (list . "echo 'a standby takes no backups until it is promoted'") }}{{ . | nindent 18 }}{{ end }}
                  exec warren backup "$@"
                - backup
                - {{ include "warren.backupTarget" .Values.backup | quote }}
                {{- with dig "keep" 7 .Values.backup | int }}
                - --keep={{ . }}
                {{- end }}
                {{- range .Values.backup.recipients }}
                - {{ printf "--recipient=%s" (trim .) | quote }}
                {{- end }}
                {{- if .Values.backup.noEncryption }}
                - --no-encryption
                {{- end }}
              volumeMounts: {{- print (include "warren.backupMount" .Values.backup) (include "warren.jobCaMount" .) | nindent 16 }}
          volumes: {{- print (include "warren.backupVolume" .Values.backup) (include "warren.jobCaVolume" .) | nindent 12 }}
{{- if include "warren.createsBackupAccount" . }}
---
# For a cloud that gives credentials to service accounts: this one may delete backups, and the nodes' one need not.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "warren.backupAccount" . }}
  labels: {{- include "warren.labels" . | nindent 4 }}
  {{- with (.Values.backup.serviceAccount).annotations }}
  annotations: {{- include "warren.texts" . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- end }}
