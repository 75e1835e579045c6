{{- /*
What is fixed when the cluster is bootstrapped, noted for the next upgrade or installation: with other members than before,
new nodes could form a second, empty cluster beside the data. Where charts are rendered without access to the cluster
(`helm template`, Argo CD), `lookup` finds nothing, and the nodes themselves refuse.
*/}}
{{- $name := printf "%s-formation" (include "warren.fullname" .) }}
{{- $wanted := dict
  "replicaCount" (toString .Values.replicaCount)
  "cluster.name" (include "warren.clusterName" .)
  "cluster.shards" (include "warren.shards" .)
  "cluster.replicas" (include "warren.replicas" .) }}
{{- $formed := (lookup "v1" "ConfigMap" .Release.Namespace $name).data | default dict }}
{{- range $key, $value := $wanted }}
{{- $fixed := get $formed $key | default $value }}
{{- if ne $fixed $value }}
{{- printf "%s is %s for this cluster and cannot change: set it to %s. Nothing was changed. (To begin again without the data, uninstall the release, then delete its volumes and the ConfigMap %s.)" $key $fixed $fixed $name | fail }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "warren.labels" . | nindent 4 }}
  {{- with include "warren.keptWithVolumes" . }}
  annotations: {{- . | nindent 4 }}
  {{- end }}
data: {{- toYaml $wanted | nindent 2 }}
