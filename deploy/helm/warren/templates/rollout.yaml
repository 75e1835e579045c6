{{- /*
A Job that brings a new pod template to the pods that are not ready: files/rollout.py. It is no hook: with `--wait`, Helm
runs a hook only when the pods are ready. The installation has it too, because a rollback may lead there.
*/}}
{{- define "warren.rolloutJobSpec" -}}
metadata: {{- include "warren.jobPodMetadata" (list . "rollout") | nindent 2 }}
spec:
  {{- include "warren.jobPodSpec" . | nindent 2 }}
  serviceAccountName: {{ include "warren.fullname" . }}-rollout
  containers:
    - name: rollout
      {{- include "warren.jobContainer" . | nindent 6 }}
      command:
        - python3
        - -c
        - |
          {{- .Files.Get "files/rollout.py" | trim | nindent 10 }}
        - /var/run/kubernetes
        - {{ include "warren.fullname" . }}
        - {{ include "warren.failuresTolerated" . | quote }}
      volumeMounts:
        - name: warren-api-access
          mountPath: /var/run/kubernetes
          readOnly: true
  volumes: {{- include "warren.apiAccessVolume" . | nindent 4 }}
{{- end }}

{{- if and .Values.replicaCount (include "warren.createsRoles" .) }}
{{- $full := include "warren.fullname" . }}
{{- $name := printf "%s-rollout" $full }}
{{- $template := include "warren.rolloutJobSpec" . }}
apiVersion: batch/v1
kind: Job
metadata:
  # Each change of the StatefulSet gets a new Job.
  name: {{ $name }}-{{ include (print .Template.BasePath "/statefulset.yaml") . | print $template | sha256sum | trunc 8 }}
  labels: {{- include "warren.jobLabels" (list . "rollout") | nindent 4 }}
spec:
  template: {{- $template | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "warren.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "warren.labels" . | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ $full }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    resourceNames:
      {{- range until (int .Values.replicaCount) }}
      - {{ $full }}-{{ . }}
      {{- end }}
    verbs: [get, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "warren.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
{{- end }}
