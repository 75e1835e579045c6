{{/*
`helm upgrade --reuse-values` takes the defaults of the installed chart, not those of this one, and hands them on to the
next upgrade. So a value that the first release did not have may be missing: templates write (.Values.tls).existingSecret,
and repeat its default.
*/}}

{{- define "warren.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- define "warren.fullname" -}}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" }}
{{- else if contains (include "warren.name" .) .Release.Name }}
{{- .Release.Name | trunc 40 | trimSuffix "-" }}
{{- else }}
{{- printf "%s-%s" .Release.Name (include "warren.name" .) | trunc 40 | trimSuffix "-" }}
{{- end }}
{{- end }}

{{- define "warren.selector" -}}
app.kubernetes.io/name: {{ include "warren.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "warren.ownLabels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{ include "warren.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "warren.labels" -}}
{{- include "warren.labelsWith" (list . dict) }}
{{- end }}

{{/* The chart's labels, then `labels`, then those of one object. The last one counts, and no key is written twice, which
Flux and Kustomize refuse. Takes a list of the root and the object's labels. */}}
{{- define "warren.labelsWith" -}}
{{- $special := last . | default dict }}
{{- $common := deepCopy ((first .).Values.labels | default dict) }}
{{- range keys $special }}{{ $_ := unset $common . }}{{ end }}
{{- $lines := list }}
{{- range include "warren.ownLabels" (first .) | splitList "\n" }}
{{- $key := splitList ":" . | first }}
{{- if not (or (hasKey $common $key) (hasKey $special $key)) }}{{ $lines = append $lines . }}{{ end }}
{{- end }}
{{- range list $common $special }}
{{- with . }}{{ $lines = append $lines (include "warren.texts" .) }}{{ end }}
{{- end }}
{{- join "\n" $lines }}
{{- end }}

{{/* Beside a digest, a tag is only a remark, so the default one is left out: it might name another release. */}}
{{- define "warren.image" -}}
{{- $image := .Values.image }}
{{- $repository := $image.repository }}
{{- with (.Values.global).imageRegistry }}
{{- /* As for Docker, the first part of a name is a registry if it has a dot or a port, or is localhost. */}}
{{- $repository = printf "%s/%s" (trimSuffix "/" .) (regexReplaceAll `^([^/]*[.:][^/]*|localhost)/` $repository "") }}
{{- end }}
{{- if $image.digest }}{{ $repository }}{{ with $image.tag }}:{{ . }}{{ end }}@{{ $image.digest }}
{{- else }}{{ $repository }}:{{ default .Chart.AppVersion $image.tag }}{{ end }}
{{- end }}

{{/* The field of a pod, or nothing. Parent charts write global.imagePullSecrets as names or as objects. */}}
{{- define "warren.imagePullSecrets" -}}
{{- $secrets := list }}
{{- range concat ((.Values.global).imagePullSecrets | default list) (.Values.imagePullSecrets | default list) }}
{{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) }}
{{- end }}
{{- with uniq $secrets }}imagePullSecrets: {{- toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{/* The value `sidecars`, `initContainers`, `envFrom` or `extraObjects` in JSON. Only a text is a template, so that
the arguments in a list may have braces. Takes a list of the root and the name. */}}
{{- define "warren.list" -}}
{{- $items := get (first .).Values (last .) | default list }}
{{- if kindIs "string" $items }}
{{- $items = tpl $items (first .) | fromYamlArray }}
{{- range $items }}
{{- if not (kindIs "map" .) }}{{ printf "%s is a text, and must give a list of objects in YAML: %v" (last $) . | fail }}{{ end }}
{{- end }}
{{- end }}
{{- toJson ($items | default list) }}
{{- end }}

{{/* What all containers of the chart have. */}}
{{- define "warren.container" -}}
image: "{{ include "warren.image" . }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
{{- end }}

{{- define "warren.serviceAccount" -}}
{{- if .Values.serviceAccount.create }}{{ default (include "warren.fullname" .) .Values.serviceAccount.name }}
{{- else }}{{ default "default" .Values.serviceAccount.name }}{{ end }}
{{- end }}

{{- define "warren.secret" -}}
{{- default (printf "%s-auth" (include "warren.fullname" .)) .Values.auth.existingSecret }}
{{- end }}

{{- define "warren.clusterSecret" -}}
{{- default (printf "%s-cluster" (include "warren.fullname" .)) .Values.cluster.existingSecret }}
{{- end }}

{{/* Not empty if the chart cannot know whether a Secret exists. Takes a list of the root and the name. With access to the
cluster, even an empty list is an object; Helm lists Secrets anyway, to find its releases. */}}
{{- define "warren.isBlindTo" -}}
{{- $namespace := (first .).Release.Namespace }}
{{- if not (lookup "v1" "Secret" $namespace (last .)) }}{{ if not (lookup "v1" "Secret" $namespace "") }}true{{ end }}{{ end }}
{{- end }}

{{/* These two are not empty if secrets-job.yaml creates the Secret. */}}
{{- define "warren.leavesLoginToJob" -}}
{{- if not (or .Values.auth.existingSecret .Values.auth.password) }}{{ include "warren.isBlindTo" (list . (include "warren.secret" .)) }}{{ end }}
{{- end }}

{{- define "warren.leavesClusterSecretToJob" -}}
{{- if not .Values.cluster.existingSecret }}{{ include "warren.isBlindTo" (list . (include "warren.clusterSecret" .)) }}{{ end }}
{{- end }}

{{- define "warren.createsRoles" -}}
{{- if ne (toString (.Values.rbac).create) "false" }}true{{ end }}
{{- end }}

{{/* A token for the one container that mounts it. */}}
{{- define "warren.apiAccessVolume" -}}
- name: warren-api-access
  projected:
    sources:
      - serviceAccountToken: {path: token, expirationSeconds: 600}
      - configMap: {name: kube-root-ca.crt}
      - downwardAPI:
          items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
{{- end }}

{{/* The Secret with the certificate; empty: no TLS. */}}
{{- define "warren.tlsSecret" -}}
{{- if (.Values.tls).existingSecret }}{{ .Values.tls.existingSecret }}
{{- else if ((.Values.tls).issuer).name }}{{ include "warren.fullname" . }}-tls{{ end }}
{{- end }}

{{/* The name of the headless Service. Each pod has a name below it. */}}
{{- define "warren.nodesDomain" -}}
{{ include "warren.fullname" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.cluster.domain }}
{{- end }}

{{/* Every node under the name that its pod keeps, whatever address it has. Takes a list of the root and their number. */}}
{{- define "warren.peers" -}}
{{- $root := first . -}}
{{- $port := include "warren.clusterPort" $root -}}
{{- $peers := list -}}
{{- range until (last . | int) -}}
{{- $name := printf "%s-%d" (include "warren.fullname" $root) . -}}
{{- $peers = append $peers (printf "%s=%s.%s:%s" $name $name (include "warren.nodesDomain" $root) $port) -}}
{{- end -}}
{{- join "," $peers -}}
{{- end }}

{{/* A setting as text. Numbers of a values file are floats, of which toString makes 1.073741824e+09. JSON writes them in full. */}}
{{- define "warren.text" -}}
{{- if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}

{{/* Annotations and the like. Kubernetes takes only texts there, also for a port or for true. */}}
{{- define "warren.texts" -}}
{{- $texts := dict }}
{{- range $key, $value := . }}
{{- $_ := set $texts $key (ternary "" (include "warren.text" $value) (kindIs "invalid" $value)) }}
{{- end }}
{{- toYaml $texts }}
{{- end }}

{{/* What `cluster` says, unless `settings` says it too. */}}
{{- define "warren.clusterName" -}}
{{- include "warren.text" ((.Values.settings).cluster_name | default .Values.cluster.name | default .Release.Name) }}
{{- end }}

{{- define "warren.shards" -}}
{{- include "warren.text" ((.Values.settings).shards | default .Values.cluster.shards) }}
{{- end }}

{{- define "warren.replicas" -}}
{{- include "warren.text" ((.Values.settings).replicas | default .Values.cluster.replicas) }}
{{- end }}

{{/* Where a variable gets the first user's name or password from. Takes a list of the root and "user" or "password". */}}
{{- define "warren.login" -}}
{{- $root := first . }}
{{- $settings := $root.Values.settings | default dict }}
{{- $setting := printf "default_%s" (last .) }}
{{- $key := last . }}
{{- if $root.Values.auth.existingSecret }}{{ $key = dig $key $key ($root.Values.auth.existingSecretKeys | default dict) }}{{ end }}
{{- if hasKey $settings $setting -}}
value: {{ include "warren.text" (get $settings $setting) | quote }}
{{- else if not $key -}}
value: {{ $root.Values.auth.user | quote }}
{{- else -}}
valueFrom:
  secretKeyRef:
    name: {{ include "warren.secret" $root }}
    key: {{ toYaml $key }}
{{- end }}
{{- end }}

{{/* How many pods may fail, whichever they are: the Raft group with the fewest voters decides. That of the metadata has up to 5. */}}
{{- define "warren.failuresTolerated" -}}
{{- div (sub (min .Values.replicaCount (include "warren.replicas" . | int) 5) 1) 2 }}
{{- end }}

{{/* The budget that the values ask for, in pods. Kubernetes rounds a percentage up. */}}
{{- define "warren.budgetRequested" -}}
{{- $budget := toString .Values.podDisruptionBudget.maxUnavailable }}
{{- if hasSuffix "%" $budget }}{{ div (add (mul (trimSuffix "%" $budget | int) .Values.replicaCount) 99) 100 }}
{{- else }}{{ int $budget }}{{ end }}
{{- end }}

{{/* No more than the cluster survives. If it survives nothing, one pod may still go, or no machine could ever be drained. */}}
{{- define "warren.budget" -}}
{{- min (include "warren.budgetRequested" . | int) (max 1 (include "warren.failuresTolerated" . | int)) }}
{{- end }}

{{/* The affinity of the values, and a preference for zones with few pods. A spread constraint cannot say that: it ignores
or refuses machines that have no zone label, and takes the constraint on machines with it. */}}
{{- define "warren.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- if has (include "warren.spread" .) (list "soft" "hard") }}
{{- $ours := dict "matchLabels" (include "warren.selector" . | fromYaml) }}
{{- $term := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "topology.kubernetes.io/zone" "labelSelector" $ours) }}
{{- $anti := $affinity.podAntiAffinity | default dict }}
{{- $key := "preferredDuringSchedulingIgnoredDuringExecution" }}
{{- $_ := set $affinity "podAntiAffinity" (set $anti $key (append (get $anti $key | default list) $term)) }}
{{- end }}
{{- with $affinity }}{{ toYaml . }}{{ end }}
{{- end }}

{{/* For what must live as long as the data. Before Kubernetes 1.27 volumes always stay. */}}
{{- define "warren.keptWithVolumes" -}}
{{- $isRetained := or (eq .Values.persistence.whenDeleted "Retain") (semverCompare "<1.27.0-0" .Capabilities.KubeVersion.Version) }}
{{- if and (include "warren.isPersistent" .) $isRetained -}}
helm.sh/resource-policy: keep
{{- end }}
{{- end }}

{{/* Not empty if neither pods nor volumes of this release exist: then what an uninstalled one has left belongs to no data. */}}
{{- define "warren.isNewCluster" -}}
{{- $full := include "warren.fullname" . }}
{{- $hasData := lookup "apps/v1" "StatefulSet" .Release.Namespace $full }}
{{- if not $hasData }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if and (regexMatch (printf "^data-%s-[0-9]+$" (regexQuoteMeta $full)) .metadata.name) (not .metadata.deletionTimestamp) }}
{{- $hasData = true }}
{{- end }}
{{- end }}
{{- end }}
{{- if not $hasData }}true{{ end }}
{{- end }}

{{/* The data of the chart's Secret with the login that still count, in JSON. A new cluster takes the login of the values,
unless these have no password and its users come from a backup or a primary, which may know the stored one. */}}
{{- define "warren.storedLogin" -}}
{{- $stored := (lookup "v1" "Secret" .Release.Namespace (include "warren.secret" .)).data | default dict }}
{{- $inheritsUsers := or (.Values.restore).backup (.Values.standby).of (.Values.settings).standby_of }}
{{- if and $stored (or .Values.auth.password (not $inheritsUsers)) (include "warren.isNewCluster" .) }}{{ $stored = dict }}{{ end }}
{{- toJson $stored }}
{{- end }}

{{/* Not empty if the nodes have volumes. */}}
{{- define "warren.isPersistent" -}}
{{- if ne (toString .Values.persistence.enabled) "false" }}true{{ end }}
{{- end }}

{{/* A quantity in bytes. Kubernetes rewrites what it is given: 1.5Gi comes back as 1536Mi. */}}
{{- define "warren.bytes" -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "K" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 }}
{{- $number := regexFind "^[0-9.]+" . }}
{{- mulf $number (get $units (trimPrefix $number .)) | ceil | int64 }}
{{- end }}

{{/* The size of a claim as Kubernetes writes it: 10GiB is 10Gi. */}}
{{- define "warren.claimSize" -}}
{{- $size := .Values.persistence.size | nospace | trimSuffix "B" | replace "ki" "Ki" }}
{{- regexReplaceAll "K$" $size "k" }}
{{- end }}

{{/* YAML reads a bare `off` as false. */}}
{{- define "warren.spread" -}}
{{- .Values.spread | default "off" }}
{{- end }}

{{/* A probe's timing. Takes a list of the values and the defaults. */}}
{{- define "warren.probeTiming" -}}
{{- mergeOverwrite (last .) (omit (first . | default dict) "enabled") | toYaml }}
{{- end }}

{{/* OpenShift assigns ids from a range of the namespace, and refuses a pod that asks for others. So the image's own ids
are left out there, unless the release already runs with them, which an administrator may have allowed. */}}
{{- define "warren.podSecurityContext" -}}
{{- $context := deepCopy (.Values.podSecurityContext | default dict) }}
{{- $assigned := .Values.openshift }}
{{- if not (kindIs "bool" $assigned) }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "warren.fullname" .) }}
{{- $user := dig "spec" "template" "spec" "securityContext" "runAsUser" 0 $installed }}
{{- $assigned = and (.Capabilities.APIVersions.Has "security.openshift.io/v1") (ne (int $user) 5672) }}
{{- end }}
{{- range list "runAsUser" "runAsGroup" "fsGroup" }}
{{- if and $assigned (eq (get $context . | int) 5672) }}{{ $_ := unset $context . }}{{ end }}
{{- end }}
{{- toYaml $context }}
{{- end }}

{{/* The definitions of the values as JSON; empty: there are none. */}}
{{- define "warren.inlineDefinitions" -}}
{{- with (.Values.definitions).inline }}{{ include "warren.text" . }}{{ end }}
{{- end }}

{{- define "warren.definitionsSecret" -}}
{{- if (.Values.definitions).inline }}{{ include "warren.fullname" . }}-definitions
{{- else }}{{ (.Values.definitions).existingSecret | default "" }}{{ end }}
{{- end }}

{{- define "warren.definitionsKey" -}}
{{- (.Values.definitions).key | default "definitions.json" }}
{{- end }}

{{/* Where a node finds a part of its certificate. Takes a list of the root and "certificate", "key" or "ca". */}}
{{- define "warren.tlsFile" -}}
{{- $tls := (first .).Values.tls }}
{{- $own := ternary ($tls.existingSecretKeys | default dict) dict (not (empty $tls.existingSecret)) }}
{{- $usual := dict "certificate" "tls.crt" "key" "tls.key" "ca" "ca.crt" -}}
/tls/{{ get $own (last .) | default (get $usual (last .)) }}
{{- end }}

{{/* Takes a list of the root and the values of an Ingress or a route. */}}
{{- define "warren.routeMetadata" -}}
name: {{ include "warren.fullname" (first .) }}
labels: {{- include "warren.labels" (first .) | nindent 2 }}
{{- with (last .).annotations }}
annotations: {{- include "warren.texts" . | nindent 2 }}
{{- end }}
{{- end }}
