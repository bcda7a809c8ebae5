# The number of nodes: 1, or 3 to survive the loss of one. It cannot be changed after the installation.
nodes: 1

# The id of the node in each of three pods. A pod that has lost its volume needs a new one: see docs/guides/install.md.
nodeIds: [1, 2, 3]

image:
  # The repository to which you pushed the image that `cargo xtask dist` makes.
  repository: espalier
  # Default: the version of the chart's application.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets, for a registry that needs a login.
  pullSecrets: []

# For three nodes: the name of a Secret with cluster.key, ca.pem, and node-N.pem and node-N.key of each node.
# `espalier cluster init` and `espalier cluster certs` make these files.
clusterSecret: ""

# The name of a Secret of the type kubernetes.io/tls, for peers and API clients. Without it, put a proxy that terminates TLS
# in front of the nodes.
tlsSecret: ""

# For three nodes: the address at which peers reach each node, in the order of the nodes, such as
# https://node-1.example.org:7300. Without them, only peers inside the Kubernetes cluster can use the nodes.
publicUris: []

# For three nodes: gateways without votes, whose number follows the number of sessions. The Secret must also have gateway.pem
# and gateway.key. A gateway's records go to the nodes' volumes, unless [records] in extraConfig names a bucket.
gateways:
  # With a maximum of 0, there are none.
  min: 1
  max: 0
  # The sessions that a gateway should have on average. Keep it well below limits.max_sessions, which is 50000 by default.
  sessions: 25000
  # The address at which peers reach the Service of all gateways, such as https://live.example.org:7300.
  publicUri: ""
  resources:
    requests:
      cpu: "1"
      memory: 2Gi
    limits:
      memory: 8Gi

# STUN servers for viewers behind NATs, such as stun:stun.example.org:3478.
stunUris: []

# Keys of deploy/node.toml that do not belong to a section, such as cut_segments: true.
settings: {}

# The keys of [limits] in deploy/node.toml, such as origin_capacity_mbps: 1000.
limits:
  # How long a stopping node waits for its peers to move to other nodes. By default, 1000 peers move per second.
  # Kubernetes kills the node 20 seconds after this time.
  stop_grace_ms: 60000

# Further sections of deploy/node.toml, such as [origins] or [web]. The chart writes [tls], [cluster] and [limits] itself.
# [stun] does not work here, because the chart's Services do not forward UDP. Use stunUris instead.
extraConfig: ""

service:
  # The type of the Service for all nodes, and of the one that each of three nodes has for its own address.
  type: ClusterIP
  annotations: {}

storage:
  # The records of viewers are kept here too, unless [records] in extraConfig names a bucket: docs/reference/records.md.
  size: 2Gi
  # Default: the storage class of the Kubernetes cluster.
  className: ""

resources:
  requests:
    cpu: 500m
    memory: 256Mi
  limits:
    memory: 2Gi

# As in the nodes' StatefulSet.
updateStrategy: {}

# The following values apply to the pods of nodes and gateways, and have the forms of Kubernetes.
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podLabels: {}
podAnnotations: {}
extraEnv: []
# Such as [{ secretRef: { name: bucket } }], with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
envFrom: []
# Such as the databases of [locality].
extraVolumes: []
extraVolumeMounts: []

serviceAccount:
  create: false
  # Default: the name of the nodes' StatefulSet, if it is created.
  name: ""
  annotations: {}

# Needs the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}
