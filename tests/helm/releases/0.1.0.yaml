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

auth:
  user: warren
  password: ""
  existingSecret: ""

settings: {}

persistence:
  size: 8Gi
  storageClass: ""
  accessModes: [ReadWriteOnce]
  whenDeleted: Retain
  whenScaled: Retain

service:
  type: ClusterIP
  amqpPort: 5672
  httpPort: 15672
  annotations: {}

resources:
  requests:
    cpu: 250m
    memory: 512Mi
  limits:
    memory: 1Gi

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

terminationGracePeriodSeconds: 60

serviceAccount:
  create: true
  name: ""
  annotations: {}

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
