{{- /*
The shape of the cluster. Nodes read `peers` and `cluster.replicas` from here, and the next upgrade or installation
compares its values with it. Where charts are rendered without access to the cluster (`helm template`, Argo CD), `lookup`
finds nothing, and the hook of scale.yaml or the nodes themselves refuse.
*/}}
{{- $full := include "warren.fullname" . }}
{{- $name := printf "%s-formation" $full }}
{{- $formed := (lookup "v1" "ConfigMap" .Release.Namespace $name).data | default dict }}
{{- if and $formed (include "warren.isNewCluster" .) }}{{ $formed = dict }}{{ end }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $full }}
{{- $pods := dig "spec" "replicas" 0 $installed | int }}
{{- /* The first chart had no such ConfigMap. */}}
{{- $formed = merge $formed (dict "replicaCount" (toString $pods)) }}
{{- if eq $formed.replicaCount "0" }}{{ $_ := unset $formed "replicaCount" }}{{ end }}
{{- /* With replicaCount=0 the pods stop, and the cluster keeps its members. */}}
{{- $count := .Values.replicaCount | default $formed.replicaCount | default 0 | int }}
{{- $wanted := dict
  "replicaCount" (toString $count)
  "cluster.name" (include "warren.clusterName" .)
  "cluster.shards" (include "warren.shards" .)
  "cluster.replicas" (include "warren.replicas" .) }}

{{- $again := "(To begin again without the data, uninstall the release, then delete its volumes.)" }}
{{- range $key, $value := $wanted }}
{{- $before := get $formed $key | default $value }}
{{- $refusal := printf "%s is %s for this cluster and cannot change" $key $before }}
{{- if eq $before $value }}
{{- else if has $key (list "cluster.name" "cluster.shards") }}
{{- printf "%s: set it to %s. Nothing was changed. %s" $refusal $before $again | fail }}
{{- else if not $formed.replicaCount }}
{{- /* No pod has ever started. */}}
{{- else if ($.Values.settings).peers }}
{{- printf "%s while settings.peers names the nodes: remove that setting first. Nothing was changed." $refusal | fail }}
{{- else if or (not $pods) (not $.Values.replicaCount) }}
{{- printf "%s while the cluster is stopped: start it with %s, and change that once it runs. Nothing was changed. %s" $refusal $before $again | fail }}
{{- else if not (hasKey $formed "peers") }}
{{- printf "%s in the same step as the upgrade from an earlier release: upgrade with %s, and change that once all pods are upgraded. Nothing was changed." $refusal $before | fail }}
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
data: {{- set $wanted "peers" (include "warren.peers" (list . $count)) | toYaml | nindent 2 }}
