{{- if include "warren.readsZone" . }}
{{- $name := printf "%s-zone" (include "warren.fullname" .) }}
# EndpointSlices name the zone of each pod's machine. Unlike Nodes, they can be read with rights in one namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "warren.labels" . | nindent 4 }}
rules:
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list]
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
    name: {{ include "warren.serviceAccount" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
