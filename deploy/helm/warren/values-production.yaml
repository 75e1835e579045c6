# Values for production, with which a cluster passes `warren doctor`. Put your own file after this one:
#
#   helm install shop CHART --wait --values values-production.yaml --values shop.yaml
#
# They need three machines with zone labels, and two objects in the namespace: the Secret warren-tls and the claim
# warren-backups. docs/operations/kubernetes.md explains both.

# No two nodes share a machine.
spread: hard

# A pod whose request equals its limit is among the last to be evicted when its machine runs short of memory.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

# A pod that the majority needs delays its stop for nearly this long.
terminationGracePeriodSeconds: 600

tls:
  # With the keys tls.crt, tls.key and ca.crt. For cert-manager, set this to "" and set issuer.name.
  existingSecret: warren-tls
  only: true
  betweenNodes: true

backup:
  schedule: "0 3 * * *"
  # For S3, set this to "" and set url. To encrypt the backups, set recipients.
  existingClaim: warren-backups

networkPolicy:
  enabled: true
  # The pods of this namespace. Add those of your applications, and that of an Ingress controller.
  clients:
    - podSelector: {}
  monitoring:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring

settings:
  # A sidecar can make any client look local.
  trust_loopback: false
