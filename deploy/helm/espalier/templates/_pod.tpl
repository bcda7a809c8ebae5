{{- /* What the pods of nodes and gateways share, up to their last common mount. Takes the root context and the resources. */ -}}
{{- define "espalier.pod" -}}
{{- $resources := index . 1 -}}
{{- with index . 0 -}}
# The node needs no access to Kubernetes. Its own variables also begin with ESPALIER_.
automountServiceAccountToken: false
enableServiceLinks: false
# The preStop hook, limits.stop_grace_ms, and 15 seconds for the rest of the shutdown.
terminationGracePeriodSeconds: {{ add 20 (div (add 999 (int64 .Values.limits.stop_grace_ms)) 1000) }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.affinity }}
affinity: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- if or (.Values.serviceAccount).create (.Values.serviceAccount).name }}
serviceAccountName: {{ .Values.serviceAccount.name | default (include "espalier.name" .) | quote }}
{{- end }}
containers:
  - name: node
    image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    args: ["--config", "/etc/espalier/$(POD_NAME).toml", "--log-format", "json"]
    env:
      - name: POD_NAME
        valueFrom:
          fieldRef:
            fieldPath: metadata.name
      {{- with .Values.extraEnv }}{{ toYaml . | nindent 6 }}{{ end }}
    {{- with .Values.envFrom }}
    envFrom: {{- toYaml . | nindent 6 }}
    {{- end }}
    ports:
      - { name: public, containerPort: 7300 }
      - { name: nodes, containerPort: 7301 }
      - { name: admin, containerPort: 7302 }
    lifecycle:
      preStop:
        # The pause gives the Services time to stop sending new peers here. Then, at SIGTERM, the node hands its
        # channels over and moves its peers to other nodes. `espalier cluster drain` would do the same, but the node
        # would stay drained after the restart.
        exec:
          command: ["sleep", "5"]
    livenessProbe:
      httpGet: { path: /live, port: admin }
      periodSeconds: 10
      timeoutSeconds: 5
      failureThreshold: 6
    readinessProbe:
      httpGet: { path: /ready, port: admin }
      periodSeconds: 5
      timeoutSeconds: 3
    {{- with $resources }}
    resources: {{- toYaml . | nindent 6 }}
    {{- end }}
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities:
        drop: [ALL]
    volumeMounts:
      - { name: data, mountPath: /var/lib/espalier }
      - { name: configuration, mountPath: /etc/espalier, readOnly: true }
      {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 6 }}{{ end }}
      {{- if .Values.tlsSecret }}
      - { name: public, mountPath: /run/espalier/public, readOnly: true }
      {{- end }}
{{- end }}
{{- end }}

{{- /* The volumes that both have. Takes the root context and the name of the ConfigMap. */ -}}
{{- define "espalier.volumes" -}}
{{- $name := index . 1 -}}
{{- with index . 0 -}}
- name: configuration
  configMap:
    name: {{ $name }}
{{- with .Values.extraVolumes }}{{ toYaml . | nindent 0 }}{{ end }}
{{- with .Values.tlsSecret }}
- name: public
  secret:
    secretName: {{ . }}
    defaultMode: 0440
{{- end }}
{{- end }}
{{- end }}
