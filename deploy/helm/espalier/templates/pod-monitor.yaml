{{- if (.Values.podMonitor).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "espalier.name" . }}
  labels: {{- include "espalier.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/instance: {{ .Release.Name }}
    matchExpressions:
      - { key: app.kubernetes.io/name, operator: In, values: [{{ .Chart.Name }}, {{ .Chart.Name }}-gateway] }
  podMetricsEndpoints:
    - port: admin
      # The alert rules and the dashboard select this job.
      relabelings:
        - { targetLabel: job, replacement: espalier-orchestrator }
{{- end }}
