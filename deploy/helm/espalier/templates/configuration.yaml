{{- $root := . -}}
{{- $name := include "espalier.name" . -}}
{{- $numbers := until (int .Values.nodes) -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "espalier.labels" . | nindent 4 }}
data:
  {{- range $number := $numbers }}
  {{ $name }}-{{ $number }}.toml: |
    {{- $host := include "espalier.host" (list $root $number) }}
    {{- $uri := printf "%s://%s:7300" (include "espalier.scheme" $root) $host }}
    {{- if $root.Values.publicUris }}{{ $uri = index $root.Values.publicUris $number }}{{ end }}
    {{- $joins := gt (include "espalier.nodeId" (list $root $number) | int) 3 }}
    {{- include "espalier.nodeToml" (list $root $host $uri $joins) | nindent 4 }}
  {{- end }}
