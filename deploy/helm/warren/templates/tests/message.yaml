# For `helm test`: a message goes into the cluster and comes out again. The pod stays until the next test, for `--logs`.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "warren.fullname" . }}-test
  labels: {{- include "warren.testSelector" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext: {{- include "warren.podSecurityContext" . | nindent 4 }}
  containers:
    - name: message
      image: "{{ .Values.image.repository }}:{{ default .Chart.AppVersion .Values.image.tag }}"
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      securityContext: {{- toYaml .Values.securityContext | nindent 8 }}
      # Any uid may enter it.
      workingDir: /
      env:
        - name: SERVICE
          value: "{{ include "warren.fullname" . }}:{{ .Values.service.httpPort }}"
        - name: LOGIN
          {{- include "warren.login" (list . "user") | nindent 10 }}
        - name: PASSWORD
          {{- include "warren.login" (list . "password") | nindent 10 }}
      command: [bash, -euo, pipefail, -c]
      args:
        - |
          encode='import os, urllib.parse as u; print(*[u.quote(os.environ[name], "") for name in ("LOGIN", "PASSWORD")], sep=":")'
          export WARREN_URL="http://$(python3 -c "$encode")@$SERVICE"
          warren queues declare helm-test
          warren publish helm-test "one message"
          warren get helm-test --take | grep "one message"
          warren queues delete helm-test
