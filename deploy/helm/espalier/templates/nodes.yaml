{{- $name := include "espalier.name" . -}}
{{- $several := gt (int .Values.nodes) 1 -}}
{{- /* The ConfigMap has a file for each node. `kubectl scale` does not change it, unlike the StatefulSet. */ -}}
{{- $installed := len ((lookup "v1" "ConfigMap" .Release.Namespace $name).data | default dict) -}}
{{- if and $installed (ne $installed (int .Values.nodes)) -}}
{{- fail (printf "the release has nodes=%d, which an upgrade cannot change to %d: the first nodes of a cluster and the number of its shards are fixed when it is created. Set nodes=%d again, or install a second release and restore a backup there (docs/guides/install.md, \"Grow from one node to three\")" $installed (int .Values.nodes) $installed) -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "espalier.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.nodes }}
  # At the first start, no node becomes ready before all of them run. Updates still restart one node after the other.
  podManagementPolicy: Parallel
  {{- with .Values.updateStrategy }}
  updateStrategy: {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    matchLabels: {{- include "espalier.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "espalier.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
        # A changed configuration restarts the nodes.
        checksum/configuration: {{ include (print $.Template.BasePath "/configuration.yaml") . | sha256sum }}
    spec:
      {{- if $several }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "espalier.selector" . | nindent 14 }}
      {{- end }}
      {{- include "espalier.pod" (list . .Values.resources) | nindent 6 }}
            {{- if $several }}
            # Each node sees only its own key.
            - { name: credentials, mountPath: /run/espalier/node, subPathExpr: $(POD_NAME), readOnly: true }
            {{- end }}
      volumes:
        {{- include "espalier.volumes" (list . $name) | nindent 8 }}
        {{- if $several }}
        - name: credentials
          secret:
            secretName: {{ .Values.clusterSecret }}
            defaultMode: 0440
            items:
              {{- range $number := until (int .Values.nodes) }}
              - { key: cluster.key, path: {{ $name }}-{{ $number }}/cluster.key }
              - { key: ca.pem, path: {{ $name }}-{{ $number }}/ca.pem }
              - { key: node-{{ include "espalier.nodeId" (list $ $number) }}.pem, path: {{ $name }}-{{ $number }}/node.pem }
              - { key: node-{{ include "espalier.nodeId" (list $ $number) }}.key, path: {{ $name }}-{{ $number }}/node.key }
              {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
{{- if $several }}
---
# During maintenance of the machines, Kubernetes stops only one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "espalier.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "espalier.selector" . | nindent 6 }}
{{- end }}
