{{- /*
Where the chart is rendered without access to the cluster (`helm template`, Argo CD), it cannot know whether a Secret
exists, and a random value would replace it. So it renders none, and this Job creates those that are missing.
It is no hook, because `--no-hooks` must not drop it. Argo CD runs its wave before it prunes anything.
*/}}
{{- $full := include "warren.fullname" . }}
{{- $secrets := list }}
{{- if include "warren.leavesLoginToJob" . }}
{{- $secrets = append $secrets (dict "metadata" (dict "name" (include "warren.secret" .)) "stringData" (dict "user" .Values.auth.user "password" "")) }}
{{- end }}
{{- if include "warren.leavesClusterSecretToJob" . }}
{{- $secrets = append $secrets (dict "metadata" (dict "name" (include "warren.clusterSecret" .)) "immutable" true "stringData" (dict "secret" "")) }}
{{- end }}

{{- define "warren.secretsJobSpec" -}}
{{- $root := first . -}}
metadata: {{- include "warren.jobPodMetadata" (list $root "secrets") | nindent 2 }}
spec:
  {{- include "warren.jobPodSpec" $root | nindent 2 }}
  serviceAccountName: {{ if include "warren.createsRoles" $root }}{{ include "warren.fullname" $root }}-secrets{{ else }}{{ include "warren.serviceAccount" $root }}{{ end }}
  containers:
    - name: secrets
      {{- include "warren.jobContainer" $root | nindent 6 }}
      command:
        - python3
        - -c
        - |
          {{- $root.Files.Get "files/make_secrets.py" | trim | nindent 10 }}
        - /var/run/kubernetes
        - /secrets
        {{- /* Helm's marks let a later `helm install` adopt them. Argo CD would take the instance label for its own. */}}
        {{- $labels := dict "app.kubernetes.io/name" (include "warren.name" $root) "app.kubernetes.io/managed-by" "Helm" }}
        {{- $annotations := dict
          "meta.helm.sh/release-name" $root.Release.Name
          "meta.helm.sh/release-namespace" $root.Release.Namespace
          "argocd.argoproj.io/sync-options" "Prune=false"
          "argocd.argoproj.io/compare-options" "IgnoreExtraneous" }}
        {{- range last . }}
        - {{ merge (dict "apiVersion" "v1" "kind" "Secret" "metadata" (dict "labels" $labels "annotations" $annotations)) . | toJson | quote }}
        {{- end }}
      volumeMounts:
        - name: warren-api-access
          mountPath: /var/run/kubernetes
          readOnly: true
        {{- range $number, $secret := last . }}
        - name: secret-{{ $number }}
          mountPath: /secrets/{{ $secret.metadata.name }}
          readOnly: true
        {{- end }}
  volumes:
    {{- include "warren.apiAccessVolume" $root | nindent 4 }}
    {{- /* They show what exists, also to a Job without rights. */}}
    {{- range $number, $secret := last . }}
    - name: secret-{{ $number }}
      secret: {secretName: {{ $secret.metadata.name }}, optional: true}
    {{- end }}
{{- end }}

{{- define "warren.secretsJobMetadata" -}}
labels: {{- include "warren.jobLabels" (list . "secrets") | nindent 2 }}
annotations:
  argocd.argoproj.io/sync-wave: "-1"
{{- end }}

{{- if $secrets }}
{{- $template := include "warren.secretsJobSpec" (list . $secrets) }}
apiVersion: batch/v1
kind: Job
metadata:
  # Kubernetes cannot change the pod of a Job, so another pod needs another name.
  name: {{ $full }}-secrets-{{ sha256sum $template | trunc 8 }}
  {{- include "warren.secretsJobMetadata" . | nindent 2 }}
spec:
  template: {{- $template | nindent 4 }}
{{- if include "warren.createsRoles" . }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $full }}-secrets
  {{- include "warren.secretsJobMetadata" . | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $full }}-secrets
  {{- include "warren.secretsJobMetadata" . | nindent 2 }}
rules:
  # Kubernetes cannot limit `create` to names.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames:
      {{- range $secrets }}
      - {{ .metadata.name }}
      {{- end }}
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $full }}-secrets
  {{- include "warren.secretsJobMetadata" . | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $full }}-secrets
subjects:
  - kind: ServiceAccount
    name: {{ $full }}-secrets
    namespace: {{ .Release.Namespace }}
{{- end }}
{{- end }}
