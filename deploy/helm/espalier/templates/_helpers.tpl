{{- /* The name of the pods without their number, and the beginning of all other names. */ -}}
{{- define "espalier.name" -}}
{{- if contains .Chart.Name .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-{{ .Chart.Name }}{{ end }}
{{- end }}

{{- define "espalier.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "espalier.labels" -}}
{{ include "espalier.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- /* The host at which the others reach a node. Takes the root context and the number of the pod. */ -}}
{{- define "espalier.host" -}}
{{- $name := include "espalier.name" (index . 0) -}}
{{ $name }}-{{ index . 1 }}.{{ $name }}-nodes.{{ (index . 0).Release.Namespace }}.svc
{{- end }}

{{- define "espalier.scheme" -}}
{{ ternary "https" "http" (ne .Values.tlsSecret "") }}
{{- end }}

{{- /* Gateways have another name, so that the selectors of the nodes do not find them. */ -}}
{{- define "espalier.gatewaySelector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}-gateway
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "espalier.gatewayLabels" -}}
{{ include "espalier.gatewaySelector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- /* The id of a node. Takes the root context and the number of the pod. */ -}}
{{- define "espalier.nodeId" -}}
{{ index ((index . 0).Values.nodeIds | default (list 1 2 3)) (index . 1) | int }}
{{- end }}
