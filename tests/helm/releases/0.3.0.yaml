replicaCount: 3

image:
  repository: warren
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

cluster:
  name: ""
  shards: 16
  replicas: 3
  domain: cluster.local
  existingSecret: ""

auth:
  user: warren
  password: ""
  existingSecret: ""

tls:
  existingSecret: ""
  issuer:
    name: ""
    kind: Issuer
  hosts: []
  clientCertificates: false
  betweenNodes: false

definitions:
  existingConfigMap: ""
  existingSecret: ""

oauth:
  existingConfigMap: ""

settings: {}

persistence:
  size: 8Gi
  storageClass: ""
  accessModes: [ReadWriteOnce]
  whenDeleted: Retain

service:
  type: ClusterIP
  amqpPort: 5672
  amqpsPort: 5671
  httpsPort: 15671
  httpPort: 15672
  annotations: {}

resources:
  requests:
    cpu: 250m
    memory: 512Mi
  limits:
    memory: 1Gi

monitoring:
  serviceMonitor: false
  alerts: false
  labels: {}

networkPolicy:
  enabled: false
  clients: []
  monitoring: []

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

terminationGracePeriodSeconds: 60

serviceAccount:
  create: true
  name: ""
  annotations: {}

labels: {}

extraEnv: []
extraVolumes: []
extraVolumeMounts: []

podAnnotations:
  prometheus.io/scrape: "true"
  prometheus.io/port: "15672"
  prometheus.io/path: /metrics

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 5672
  runAsGroup: 5672
  fsGroup: 5672
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

spread: soft

nodeSelector: {}
tolerations: []
affinity: {}
