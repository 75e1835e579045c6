{{- /*
A hook that prepares the cluster for replicaCount and cluster.replicas, before the StatefulSet changes: files/scale.py.
A rollback runs the hooks of the revision that it goes to, so every revision has it. An upgrade skips it if `lookup`
shows that nothing changes and that no earlier run was left unfinished: it must not wait for one more pod then.
*/}}
{{- if .Values.replicaCount }}
{{- $full := include "warren.fullname" . }}
{{- $formed := (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-formation" $full)).data | default dict }}
{{- $pods := lookup "apps/v1" "StatefulSet" .Release.Namespace $full | dig "spec" "replicas" -1 | int }}
{{- $api := include "warren.api" . | fromJson }}
{{- $count := int .Values.replicaCount }}
{{- $replicas := include "warren.replicas" . }}
{{- $isSettled := and
  (le 0 $pods) (le $pods $count)
  (eq (int ($formed.replicaCount | default $count)) $count)
  (eq (get $formed "cluster.replicas" | default $replicas) $replicas)
  (not (lookup "batch/v1" "Job" .Release.Namespace (printf "%s-scale" $full))) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $full }}-scale
  labels: {{- include "warren.jobLabels" (list . "scale") | nindent 4 }}
  annotations:
    helm.sh/hook: {{ if not $isSettled }}pre-upgrade,{{ end }}pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template:
    metadata: {{- include "warren.jobPodMetadata" (list . "scale") | nindent 6 }}
    spec:
      {{- include "warren.jobPodSpec" . | nindent 6 }}
      containers:
        - name: scale
          {{- include "warren.jobContainer" . | nindent 10 }}
          # All references are optional: Argo CD runs the hook before the first installation, too.
          env:
            {{- range $variable, $part := dict "LOGIN" "user" "PASSWORD" "password" }}
            {{- $source := include "warren.login" (list $ $part) | fromYaml }}
            {{- with $source.valueFrom }}{{ $_ := set .secretKeyRef "optional" true }}{{ end }}
            - name: {{ $variable }}
              {{- toYaml $source | nindent 14 }}
            {{- end }}
            {{- range $variable, $key := dict "INSTALLED_COUNT" "replicaCount" "INSTALLED_REPLICAS" "cluster.replicas" }}
            - name: {{ $variable }}
              {{- include "warren.fromFormation" (list $ $key) | nindent 14 }}
                  optional: true
            {{- end }}
            {{- with include "warren.jobCaEnv" . }}{{ trim . | nindent 12 }}{{ end }}
          command:
            - python3
            - -c
            - |
              {{- .Files.Get "files/scale.py" | trim | nindent 14 }}
            - --stateful-set={{ $full }}
            - --address={}.{{ include "warren.nodesDomain" . }}:{{ $api.port }}
            - --scheme={{ $api.name }}
            - --count={{ $count }}
            - --replicas={{ $replicas }}
            - --secret={{ include "warren.secret" . }}
          {{- with include "warren.jobCaMount" . }}
          volumeMounts: {{- trim . | nindent 12 }}
      volumes: {{- include "warren.jobCaVolume" $ | trim | nindent 8 }}
          {{- end }}
{{- end }}
