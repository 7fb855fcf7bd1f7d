# helm install zkdash etc/helm --set 'clusters.prod=zk-0.zk:2181\,zk-1.zk:2181\,zk-2.zk:2181'

# With the default SQLite database, there can only be one. For several, set database.existingSecret.
replicaCount: 1

image:
  # Your registry's name for the image that you built.
  repository: zkdash
  # Give each build its own, such as the commit: pods are only replaced if the tag changes. Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
nameOverride: ""
fullnameOverride: ""

# What to watch. NAME: SERVERS, as on the command line: zk1:2181,zk2:2181/path, or the SRV records of a headless
# service: _client._tcp.zookeeper-headless.default.svc.cluster.local
clusters: {}

# Watch the clusters that Kubernetes lists, too, as they come and go: see docs/reference/discovery.md. zkdash may then list and
# read Services and the ZookeeperClusters of operators, and nothing else.
discovery:
  # Label selectors of their Services or ZookeeperClusters, such as app.kubernetes.io/name=zookeeper. Empty: off.
  labels: []
  # Empty: all namespaces.
  namespaces: []
  # The labels that become tags: LABEL or TAG=LABEL, such as env or release=app.kubernetes.io/instance.
  tags: []

# The text of a configuration file. etc/zkdash.conf explains every option. zkdash applies changes of clusters and alerts
# by itself; for [web] and [store], restart it. Leave HTTPS to the ingress: it and the ServiceMonitor connect with plain HTTP.
config: ""

# The name of a Secret whose files *.conf are read, too, for passwords and webhooks. It may also contain the file
# users, for sign_in = basic and users_file = users in config.
existingSecret: ""

# PostgreSQL instead of SQLite. To keep your data, move it first: see docs/guides/kubernetes.md.
database:
  # The name of a Secret that contains postgresql://user:password@host/database
  existingSecret: ""
  key: url

# The volume for SQLite.
persistence:
  size: 2Gi
  # Empty: the default class.
  storageClass: ""

# More environment variables, which the configuration can use as $NAME.
env: []

service:
  type: ClusterIP
  port: 80

ingress:
  enabled: false
  className: ""
  annotations: {}
  host: ""
  # The name of a Secret with the certificate. Empty: no TLS.
  tlsSecret: ""

# For the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
  # If people sign in to zkdash, a Secret with an access token: {credentials: {name: NAME, key: KEY}}
  authorization: {}

# Enough for 100 clusters of three servers: see "Sizing" in the manual. Half of the limit is for decoding znodes.
resources:
  requests: {cpu: 300m, memory: 256Mi}
  limits: {memory: 1Gi}

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
