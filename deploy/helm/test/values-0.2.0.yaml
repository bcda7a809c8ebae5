nodes: 1
image:
  repository: espalier
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []
clusterSecret: ""
tlsSecret: ""
publicUris: []
stunUris: []
settings: {}
limits:
  stop_grace_ms: 60000
extraConfig: ""
service:
  type: ClusterIP
  annotations: {}
storage:
  size: 2Gi
  className: ""
resources:
  requests:
    cpu: 500m
    memory: 256Mi
  limits:
    memory: 2Gi
nodeSelector: {}
tolerations: []
