{{- /* The node.toml of a node or a gateway. Takes the root context, its host, its public URI, and whether it joins later. */ -}}
{{- define "espalier.nodeToml" -}}
{{- $root := index . 0 -}}
{{- $host := index . 1 -}}
{{- $bootstrap := list -}}
{{- range until (int $root.Values.nodes) }}{{ $bootstrap = append $bootstrap (printf "%s:7301" (include "espalier.host" (list $root .))) }}{{ end -}}
data_dir = "/var/lib/espalier"
# The probes come from outside the pod.
admin_listen = "0.0.0.0:7302"
{{- with $root.Values.stunUris }}
stun_uris = {{ toJson . }}
{{- end }}
{{- range $key, $value := $root.Values.settings }}
{{ $key }} = {{ toJson $value }}
{{- end }}

[limits]
{{- range $key, $value := $root.Values.limits }}
{{ $key }} = {{ int64 $value }}
{{- end }}
{{- if $root.Values.tlsSecret }}

[tls]
certificate = "/run/espalier/public/tls.crt"
key = "/run/espalier/public/tls.key"
{{- end }}
{{- if gt (int $root.Values.nodes) 1 }}

[cluster]
key_file = "/run/espalier/node/cluster.key"
advertise = "{{ $host }}:7301"
public_uri = {{ index . 2 | quote }}
{{- if not (index . 3) }}
bootstrap = {{ toJson $bootstrap }}
{{- end }}

[cluster.tls]
authority = "/run/espalier/node/ca.pem"
certificate = "/run/espalier/node/node.pem"
key = "/run/espalier/node/node.key"
{{- end }}
{{- with $root.Values.extraConfig }}

{{ . | trimSuffix "\n" }}
{{- end }}
{{- end }}

{{- /* A file for each gateway that there can be. */ -}}
{{- define "espalier.gatewayFiles" -}}
{{- $root := . -}}
{{- $name := printf "%s-gateways" (include "espalier.name" .) -}}
{{- $inside := printf "%s://%s.%s.svc:7300" (include "espalier.scheme" .) $name .Release.Namespace -}}
{{- range $number := until (int .Values.gateways.max) }}
{{- $host := printf "%s-%d.%s-nodes.%s.svc" $name $number $name $root.Release.Namespace }}
{{ $name }}-{{ $number }}.toml: |
  role = "gateway"
  {{- include "espalier.nodeToml" (list $root $host ($root.Values.gateways.publicUri | default $inside) false) | nindent 2 }}
{{- end }}
{{- end }}
