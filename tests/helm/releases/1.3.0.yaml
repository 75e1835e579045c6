global:
  imageRegistry: ""
  imagePullSecrets: []

replicaCount: 3

processes: 1

image:
  repository: warren
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

cluster:
  name: ""
  shards: 16
  replicas: 3
  domain: cluster.local
  existingSecret: ""
  existingSecretKey: secret

auth:
  user: warren
  password: ""
  existingSecret: ""
  existingSecretKeys:
    user: user
    password: password

tls:
  existingSecret: ""
  existingSecretKeys:
    certificate: tls.crt
    key: tls.key
    ca: ca.crt
  issuer:
    name: ""
    kind: Issuer
  hosts: []
  only: false
  clientCertificates: false
  betweenNodes: false

definitions:
  existingConfigMap: ""
  existingSecret: ""
  key: definitions.json

oauth:
  existingConfigMap: ""
  existingSecret: ""
  existingSecretKey: client-secret

mqtt:
  enabled: false
  webSocket: false

stomp:
  enabled: false
  webSocket: false

stream:
  enabled: false

settings: {}

persistence:
  enabled: true
  size: 8Gi
  storageClass: ""
  accessModes: [ReadWriteOnce]
  annotations: {}
  whenDeleted: Retain

backup:
  schedule: ""
  timeZone: ""
  keep: 7
  existingClaim: ""
  folder: warren
  url: ""
  existingSecret: ""
  recipients: []
  noEncryption: false
  activeDeadlineSeconds: 21600
  serviceAccount:
    create: auto
    name: ""
    annotations: {}

restore:
  backup: ""
  existingClaim: ""
  folder: warren
  url: ""
  existingSecret: ""
  identitySecret: ""

standby:
  of: []
  existingSecret: ""
  existingSecretKey: password
  caSecret: ""
  caSecretKey: ca.crt
  certificateSecret: ""

jobs:
  resources: {}
  podLabels: {}
  podAnnotations: {}

service:
  type: ClusterIP
  amqpPort: 5672
  amqpsPort: 5671
  httpsPort: 15671
  httpPort: 15672
  mqttPort: 1883
  mqttsPort: 8883
  webMqttPort: 15675
  webMqttsPort: 15676
  stompPort: 61613
  stompsPort: 61614
  webStompPort: 15674
  webStompsPort: 15673
  streamPort: 5552
  streamsPort: 5551
  omitPorts: []
  annotations: {}
  labels: {}
  nodePorts: {}

ingress:
  enabled: false
  className: ""
  annotations: {}
  hosts: []
  tls: []

httpRoute:
  enabled: false
  annotations: {}
  parentRefs: []
  hostnames: []
  timeouts: {}

tcpRoute:
  enabled: false
  annotations: {}
  parentRefs: []
  tls: false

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
  dashboard: false
  dashboardLabels: {}
  dashboardAnnotations: {}
  dashboardNamespace: ""

networkPolicy:
  enabled: false
  clients: []
  monitoring: []
  egress: []
  otherSite: []

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

terminationGracePeriodSeconds: 60

startupProbe: {}
livenessProbe: {}
readinessProbe: {}

priorityClassName: ""

serviceAccount:
  create: true
  name: ""
  annotations: {}

rbac:
  create: true

labels: {}

extraEnv: []
extraVolumes: []
extraVolumeMounts: []

envFrom: []
initContainers: []
sidecars: []
extraObjects: []

podLabels: {}
podAnnotations:
  prometheus.io/scrape: "true"
  prometheus.io/port: "15692"
  prometheus.io/path: /metrics

openshift: auto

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
