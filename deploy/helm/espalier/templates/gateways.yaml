{{- /* With --reuse-values, all values that the installed chart did not have are absent. */ -}}
{{- if (.Values.gateways).max }}
{{- $name := printf "%s-gateways" (include "espalier.name" .) -}}
{{- $files := include "espalier.gatewayFiles" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "espalier.gatewayLabels" . | nindent 4 }}
data: {{- $files | nindent 2 }}
---
# A StatefulSet gives each pod a DNS name, at which the nodes reach it. The pods keep no data.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "espalier.gatewayLabels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "espalier.gatewaySelector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "espalier.gatewayLabels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
        # Only the first file counts, so that another maximum restarts no gateway.
        checksum/configuration: {{ get (fromYaml $files) (printf "%s-0.toml" $name) | sha256sum }}
    spec:
      {{- include "espalier.pod" (list . .Values.gateways.resources) | nindent 6 }}
            - { name: credentials, mountPath: /run/espalier/node, readOnly: true }
      volumes:
        - name: data
          emptyDir: {}
        {{- include "espalier.volumes" (list . $name) | nindent 8 }}
        - name: credentials
          secret:
            secretName: {{ .Values.clusterSecret }}
            defaultMode: 0440
            items:
              - { key: cluster.key, path: cluster.key }
              - { key: ca.pem, path: ca.pem }
              - { key: gateway.pem, path: node.pem }
              - { key: gateway.key, path: node.key }
---
# Needs an adapter that serves Prometheus' metrics as custom metrics.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  labels: {{- include "espalier.gatewayLabels" . | nindent 4 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: StatefulSet, name: {{ $name }} }
  minReplicas: {{ .Values.gateways.min }}
  maxReplicas: {{ .Values.gateways.max }}
  metrics:
    - type: Pods
      pods:
        metric: { name: espalier_orchestrator_sessions }
        target: { type: AverageValue, averageValue: "{{ int64 .Values.gateways.sessions }}" }
  behavior:
    # The peers of a gateway that stops connect to the others, so only a few stop at a time.
    scaleDown:
      policies:
        - { type: Percent, value: 10, periodSeconds: 60 }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "espalier.gatewayLabels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "espalier.gatewaySelector" . | nindent 4 }}
  ports:
    - { name: nodes, port: 7301, targetPort: nodes }
---
# The address for peers. It leads to any gateway that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "espalier.gatewayLabels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- if ne .Values.service.type "ClusterIP" }}
  externalTrafficPolicy: Local
  {{- end }}
  selector: {{- include "espalier.gatewaySelector" . | nindent 4 }}
  ports:
    - { name: public, port: 7300, targetPort: public }
{{- end }}
