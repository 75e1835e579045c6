{{- /* Values that would have no effect, or that Kubernetes would refuse in the middle of an upgrade. Renders nothing. */}}

{{- if eq (toString .Values.enabled) "false" }}
{{- printf "enabled is false, but the chart is being installed: add `condition: %s.enabled` to the dependency in the parent's Chart.yaml." .Chart.Name | fail }}
{{- end }}

{{- if and (.Values.definitions).inline (or .Values.definitions.existingConfigMap .Values.definitions.existingSecret) }}
{{- fail "definitions.inline cannot be combined with definitions.existingConfigMap or definitions.existingSecret: set only one." }}
{{- end }}

{{- range $name, $isUsed := dict "backup" (.Values.backup).schedule "restore" (.Values.restore).backup }}
{{- $place := get $.Values $name | default dict }}
{{- if not $isUsed }}
{{- if and (eq $name "restore") (or $place.existingClaim $place.url) }}
{{- fail "restore.backup is empty, so the cluster would start without data: set it to the id of a backup, or to latest." }}
{{- end }}
{{- else if eq (empty $place.existingClaim) (empty $place.url) }}
{{- printf "%s needs one place for the backups: set either %s.existingClaim or %s.url." $name $name $name | fail }}
{{- end }}
{{- end }}

{{- $settings := .Values.settings | default dict }}
{{- if and (.Values.oauth).existingSecret $settings.sso_client_secret }}
{{- fail "oauth.existingSecret cannot be combined with settings.sso_client_secret: set only one." }}
{{- end }}
{{- if and (has (toString $settings.http_password_login | lower) (list "false" "0" "no" "off")) (not (hasKey $settings "http_password_users")) }}
{{- fail "settings.http_password_login is false, but backups, scaling down and `helm test` log in with the password of the first user: name that user in settings.http_password_users, or set it to [] to do without them." }}
{{- end }}
{{- /* A variable may bring the query too. Then the nodes check for it. */}}
{{- $backends := $settings.auth_backends | default list }}
{{- $isLdapDeciding := regexMatch `ldap\s*(,|$)` (join "," $backends) }}
{{- $mayHaveQuery := or $settings.ldap_vhost_query $settings.ldap_resource_query .Values.envFrom (regexMatch "WARREN_LDAP_(VHOST|RESOURCE)_QUERY" (toString .Values.extraEnv)) }}
{{- if and $isLdapDeciding (not $mayHaveQuery) }}
{{- fail "settings.auth_backends has ldap, and nothing says what the users of the directory may do: set settings.ldap_vhost_query or settings.ldap_resource_query, or write ldap+internal for the permissions of stored users. The query {constant, true} lets each of them do anything." }}
{{- end }}

{{- if and (.Values.tls).only (not (include "warren.tlsSecret" .)) }}
{{- fail "tls.only needs a certificate: set tls.existingSecret or tls.issuer.name." }}
{{- end }}
{{- if not (include "warren.api" . | fromJson).isOpen }}
{{- fail "settings.http is on loopback, where neither probes nor jobs reach it: remove it. To close the plain ports, give the nodes a certificate and set tls.only=true." }}
{{- end }}
{{- $isServiceEmpty := true }}
{{- range include "warren.ports" . | fromJsonArray }}
{{- if not (and (lt 0 (int .port)) (lt (int .port) 65536)) }}
{{- printf "settings.%s needs a port, as in 0.0.0.0:PORT." (replace "-" "_" .name) | fail }}
{{- end }}
{{- if .isOnService }}{{ $isServiceEmpty = false }}{{ end }}
{{- end }}
{{- if $isServiceEmpty }}
{{- fail "service.omitPorts leaves no port on the Service: name fewer." }}
{{- end }}

{{- $standby := .Values.standby | default dict }}
{{- if $standby.of }}
{{- /* Not in the schema, whose errors repeat the value. */}}
{{- range $standby.of }}
{{- if not (regexMatch "^https://([^:@/]+@)?[^@,]+$" .) }}
{{- fail "each of standby.of is https://user@host:port. The password belongs in the Secret that standby.existingSecret names." }}
{{- end }}
{{- end }}
{{- if not (contains "@" (join "," $standby.of)) }}
{{- fail "standby.of needs the user who follows the primary, as in https://follower@east.example.com:15671." }}
{{- else if not $standby.existingSecret }}
{{- fail "standby.of needs standby.existingSecret, a Secret with the password of its user." }}
{{- else if (.Values.restore).backup }}
{{- fail "restore.backup cannot be combined with standby.of, since both fill empty volumes: remove restore." }}
{{- end }}
{{- range $setting, $isSet := dict "of" true "password" true "password_file" true "ca_file" $standby.caSecret "certificate_file" $standby.certificateSecret "key_file" $standby.certificateSecret }}
{{- if and $isSet (hasKey ($.Values.settings | default dict) (print "standby_" $setting)) }}
{{- printf "settings.standby_%s cannot be combined with the values of standby: remove it." $setting | fail }}
{{- end }}
{{- end }}
{{- else if or $standby.existingSecret $standby.caSecret $standby.certificateSecret }}
{{- fail "standby.of is empty, so the cluster would start as a primary: name the primary, or remove the other values of standby." }}
{{- end }}

{{- /* Not in the schema, whose errors repeat the value: it may be a private key. */}}
{{- range (.Values.backup).recipients }}
{{- if not (and (regexMatch "^(age1[a-z0-9]{58}|ssh-(ed25519|rsa) AAAA.+)$" (trim .)) (not (regexMatch "(?i)AGE-SECRET-KEY-|PRIVATE KEY-----" .))) }}
{{- fail "backup.recipients takes only public keys, which begin with age1 and have 62 characters, or with ssh-ed25519 or ssh-rsa. Keep the private key out of the values." }}
{{- else if $.Values.backup.noEncryption }}
{{- fail "backup.noEncryption cannot be combined with backup.recipients: set only one." }}
{{- end }}
{{- end }}

{{- range $place := list "labels" "podLabels" }}
{{- $given := include "warren.texts" (get $.Values $place | default dict) | fromYaml }}
{{- range $key, $value := include "warren.selector" $ | fromYaml }}
{{- if and (hasKey $given $key) (ne (get $given $key) (toString $value)) }}
{{- printf "%s cannot change %s, by which the StatefulSet and the Services find the pods: remove it." $place $key | fail }}
{{- end }}
{{- end }}
{{- end }}

{{- if and .Values.image.digest (contains "@" (print .Values.image.repository .Values.image.tag)) }}
{{- fail "image.digest is set, and image.repository or image.tag has a digest too: remove one of them." }}
{{- end }}

{{- $names := list "warren" "zone" "restore" }}
{{- range $place := list "initContainers" "sidecars" }}
{{- range include "warren.list" (list $ $place) | fromJsonArray }}
{{- if not (and .name .image) }}
{{- printf "each of %s needs a name and an image." $place | fail }}
{{- else if has .name $names }}
{{- printf "%s: the name %v is taken. Choose one that is none of %s." $place .name (join ", " $names) | fail }}
{{- end }}
{{- $names = append $names .name }}
{{- end }}
{{- end }}

{{- range include "warren.list" (list . "envFrom") | fromJsonArray }}
{{- if eq (empty (.secretRef).name) (empty (.configMapRef).name) }}
{{- fail "each of envFrom needs either secretRef.name or configMapRef.name. Single variables belong in extraEnv." }}
{{- end }}
{{- end }}

{{- $processes := include "warren.processes" . | int }}
{{- if and (gt $processes 1) (gt (mul $processes .Values.replicaCount) 64) }}
{{- printf "a cluster can have 64 processes, and %v pods of %d would have more: lower processes or replicaCount." .Values.replicaCount $processes | fail }}
{{- end }}

{{- $full := include "warren.fullname" . }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $full }}
{{- range .spec.template.spec.containers }}
{{- range .env }}
{{- if and (eq .name "WARREN_HOLD_UPGRADE") (not (hasKey $settings "hold_upgrade")) }}
{{- if not (contains "WARREN_HOLD_UPGRADE" (toString $.Values.extraEnv)) }}
{{- fail "settings.hold_upgrade is set for this cluster, and missing in these values. Without it, a held upgrade would finish for good: set it to true, or to false if you mean that. Nothing was changed." }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- $claims := .spec.volumeClaimTemplates | default list }}
{{- if ne (empty $claims) (empty (include "warren.isPersistent" $)) }}
{{- printf "persistence.enabled is %t for this cluster and cannot change. Nothing was changed." (not (empty $claims)) | fail }}
{{- end }}
{{- with first $claims }}
{{- $claimsOf := printf "kubectl -n %s get pvc -o name -l app.kubernetes.io/name=%s,app.kubernetes.io/instance=%s | xargs -I{} kubectl -n %s" $.Release.Namespace (include "warren.name" $) $.Release.Name $.Release.Namespace }}
{{- $release := printf "kubectl -n %s delete statefulset %s --cascade=orphan" $.Release.Namespace $full }}
{{- $size := .spec.resources.requests.storage }}
{{- $installed := include "warren.bytes" $size | int64 }}
{{- $wanted := include "warren.bytes" (include "warren.claimSize" $) | int64 }}
{{- if lt $wanted $installed }}
{{- printf "persistence.size is %s for this cluster, and volumes cannot shrink. Nothing was changed." $size | fail }}
{{- else if gt $wanted $installed }}
{{- printf "persistence.size is %s in the StatefulSet, which Kubernetes cannot change. Nothing was changed. To grow the volumes while the pods keep running, run these commands, then upgrade again:\n  %s patch {} -p '{\"spec\":{\"resources\":{\"requests\":{\"storage\":\"%s\"}}}}'\n  %s" $size $claimsOf (include "warren.claimSize" $) $release | fail }}
{{- end }}
{{- $class := .spec.storageClassName | default "" }}
{{- if ne $class ($.Values.persistence.storageClass | default "") }}
{{- printf "persistence.storageClass is %q in the StatefulSet, which Kubernetes cannot change. Nothing was changed. Run this command (the pods keep running), then upgrade again:\n  %s\nOnly new claims get the new class. If a claim was never bound, delete it and its pod afterwards." $class $release | fail }}
{{- end }}
{{- $annotations := .metadata.annotations | default dict }}
{{- range $key, $value := include "warren.texts" $.Values.persistence.annotations | fromYaml }}
{{- if ne (get $annotations $key) $value }}
{{- printf "persistence.annotations differ from those in the StatefulSet, which Kubernetes cannot change. Nothing was changed. Annotate the claims with `kubectl annotate pvc`, run this command (the pods keep running), then upgrade again:\n  %s" $release | fail }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
