# For `helm test`: a message goes into the cluster and comes out again. The pod stays until the next test, for `--logs`.
{{- $metadata := include "warren.jobPodMetadata" (list . "test") | fromYaml }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "warren.fullname" . }}-test
  {{- merge $metadata (dict "annotations" (dict "helm.sh/hook" "test")) | toYaml | nindent 2 }}
spec:
  {{- include "warren.jobPodSpec" . | nindent 2 }}
  containers:
    - name: message
      {{- include "warren.jobContainer" . | nindent 6 }}
      env: {{- include "warren.jobEnv" . | nindent 8 }}
      command: [bash, -euo, pipefail, -c]
      args:
        - |
          {{- include "warren.exportUrl" . | nindent 10 }}
          {{- with include "warren.onStandby" (list . "warren standby status") }}{{ . | nindent 10 }}{{ end }}
          warren queues declare helm-test
          warren publish helm-test "one message"
          warren get helm-test --ack | grep "one message"
          warren queues delete helm-test
      {{- with include "warren.jobCaMount" . }}
      volumeMounts: {{- trim . | nindent 8 }}
  volumes: {{- include "warren.jobCaVolume" $ | trim | nindent 4 }}
      {{- end }}
