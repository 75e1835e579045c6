{{/* The pods that do their work and end: test, scale, backup, rollout and secrets. */}}

{{/* They lack the name label, by which Services and the disruption budget find nodes. Takes a list of the root and the component. */}}
{{- define "warren.jobLabels" -}}
{{- $root := first . }}
{{- $own := dict "app.kubernetes.io/instance" $root.Release.Name "app.kubernetes.io/component" (last .) }}
{{- /* As texts first, because `merge` takes false and 0 for missing. */}}
{{- $given := include "warren.texts" ($root.Values.jobs).podLabels | fromYaml }}
{{- omit (merge $own $given (include "warren.texts" $root.Values.labels | fromYaml)) "app.kubernetes.io/name" | toYaml }}
{{- end }}

{{/* Takes the same list. */}}
{{- define "warren.jobPodMetadata" -}}
labels: {{- include "warren.jobLabels" . | nindent 2 }}
{{- with ((first .).Values.jobs).podAnnotations }}
annotations: {{- include "warren.texts" . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "warren.jobPodSpec" -}}
restartPolicy: Never
automountServiceAccountToken: false
enableServiceLinks: false
{{- with include "warren.imagePullSecrets" . }}{{ . | nindent 0 }}{{ end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- include "warren.texts" . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
securityContext: {{- include "warren.podSecurityContext" . | nindent 2 }}
{{- end }}

{{- define "warren.jobContainer" -}}
{{ include "warren.container" . }}
# Any uid may enter it.
workingDir: /
terminationMessagePolicy: FallbackToLogsOnError
{{- $resources := dict "requests" (dict "cpu" "50m" "memory" "128Mi") "limits" (dict "memory" "512Mi") }}
resources: {{- (.Values.jobs).resources | default $resources | toYaml | nindent 2 }}
{{- end }}

{{/* The variables that `warren.exportUrl` reads. */}}
{{- define "warren.jobEnv" -}}
- name: SERVICE
  value: {{ include "warren.apiAddress" . | quote }}
{{- include "warren.jobCaEnv" . }}
- name: LOGIN
  {{- include "warren.login" (list . "user") | nindent 2 }}
- name: PASSWORD
  {{- include "warren.login" (list . "password") | nindent 2 }}
{{- end }}

{{/* These three give a job the nodes' CA if it calls them with TLS, and never their key. Each begins with a line break. */}}
{{- define "warren.jobCaEnv" -}}
{{- if eq (include "warren.api" . | fromJson).name "https" }}
- name: SSL_CERT_FILE
  value: {{ include "warren.tlsFile" (list . "ca") }}
{{- end }}
{{- end }}

{{- define "warren.jobCaMount" -}}
{{- if include "warren.jobCaEnv" . }}
- name: warren-ca
  mountPath: /tls
  readOnly: true
{{- end }}
{{- end }}

{{- define "warren.jobCaVolume" -}}
{{- if include "warren.jobCaEnv" . }}
{{- $key := include "warren.tlsFile" (list . "ca") | base | quote }}
- name: warren-ca
  secret:
    secretName: {{ include "warren.tlsSecret" . }}
    items: [{key: {{ $key }}, path: {{ $key }}}]
    # A hook can run before the certificate is issued.
    optional: true
{{- end }}
{{- end }}

{{- define "warren.exportUrl" -}}
encode='import os, urllib.parse as u; print(*[u.quote(os.environ[name], "") for name in ("LOGIN", "PASSWORD")], sep=":")'
export WARREN_URL="{{ (include "warren.api" . | fromJson).name }}://$(python3 -c "$encode")@$SERVICE"
{{- end }}

{{/* Lines of a job that run a command in place of the rest on a standby. Takes a list of the root and the command. */}}
{{- define "warren.onStandby" -}}
{{- if or ((first .).Values.standby).of ((first .).Values.settings).standby_of -}}
role=$(warren standby role)
[ "$role" != standby ] || exec {{ last . }}
{{- end }}
{{- end }}

{{/* Not empty if the chart makes an account for backups. With `auto` it does, unless they may depend on cloud rights of
the nodes' account: these are bound to its name, so a new account would end the backups. */}}
{{- define "warren.createsBackupAccount" -}}
{{- $own := .Values.backup.serviceAccount | default dict }}
{{- $nodes := .Values.serviceAccount }}
{{- if kindIs "bool" $own.create }}{{ if $own.create }}true{{ end }}
{{- else if or $own.name $own.annotations }}true
{{- else if $nodes.create }}
{{- $installed := lookup "batch/v1" "CronJob" .Release.Namespace (printf "%s-backup" (include "warren.fullname" .)) }}
{{- $wasShared := eq (dig "spec" "jobTemplate" "spec" "template" "spec" "serviceAccountName" "" $installed) (include "warren.serviceAccount" .) }}
{{- $hasKeys := false }}
{{- with .Values.backup.existingSecret }}{{ $hasKeys = lookup "v1" "Secret" $.Release.Namespace . | dig "data" "AWS_ACCESS_KEY_ID" "" }}{{ end }}
{{- if not (and .Values.backup.url (not $hasKeys) (or $nodes.annotations $nodes.name $wasShared)) }}true{{ end }}
{{- end }}
{{- end }}

{{- define "warren.backupAccount" -}}
{{- $usual := ternary (include "warren.serviceAccount" .) (printf "%s-backup" (include "warren.fullname" .)) (empty (include "warren.createsBackupAccount" .)) }}
{{- (.Values.backup.serviceAccount).name | default $usual }}
{{- end }}

{{/* Where backups are. These four take the values `backup` or `restore`. */}}
{{- define "warren.backupTarget" -}}
{{- if .existingClaim }}/backup/{{ .folder | default "warren" }}{{ else }}{{ .url }}{{ end }}
{{- end }}

{{- define "warren.backupEnvFrom" -}}
{{- if .existingSecret -}}
- secretRef:
    name: {{ .existingSecret }}
{{- end }}
{{- end }}

{{- define "warren.backupMount" -}}
- name: warren-backup
  mountPath: {{ if .existingClaim }}/backup{{ else }}/s3{{ end }}
{{- end }}

{{- define "warren.backupVolume" -}}
- name: warren-backup
  {{- if .existingClaim }}
  persistentVolumeClaim:
    claimName: {{ .existingClaim }}
  {{- else if .existingSecret }}
  secret:
    secretName: {{ .existingSecret }}
  {{- else }}
  emptyDir: {}
  {{- end }}
{{- end }}
