{{- range include "warren.list" (list . "extraObjects") | fromJsonArray }}
{{- if not (and .apiVersion .kind (.metadata).name) }}
{{- fail "each of extraObjects needs apiVersion, kind and metadata.name." }}
{{- end }}
---
{{ toYaml . }}
{{- end }}
