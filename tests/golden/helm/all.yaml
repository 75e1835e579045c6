---
# Source: warren/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: warren
      app.kubernetes.io/instance: shop
  policyTypes: [Ingress, Egress]
  egress:
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: warren
              app.kubernetes.io/instance: shop
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    - to:
      - ipBlock:
          cidr: 10.8.0.0/16
  ingress:
    # The nodes reach each other on every port.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: warren
              app.kubernetes.io/instance: shop
    - ports:
        - port: amqp
        - port: http
        - port: amqps
        - port: https
        - port: mqtt
        - port: mqtts
        - port: web-mqtt
        - port: web-mqtts
        - port: stomp
        - port: stomps
        - port: web-stomp
        - port: web-stomps
        - port: stream
        - port: streams
      from:
        - namespaceSelector:
            matchLabels:
              team: shop
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: shop
            matchExpressions:
              - {key: app.kubernetes.io/component, operator: In, values: [test, scale, backup]}
    - ports:
        - port: metrics
      from:
        - namespaceSelector:
            matchLabels:
              team: watch
---
# Source: warren/templates/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: warren
      app.kubernetes.io/instance: shop
---
# Source: warren/templates/rollout.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shop-warren-rollout
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
automountServiceAccountToken: false
---
# Source: warren/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: broker
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
automountServiceAccountToken: false
---
# Source: warren/templates/formation.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-warren-formation
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
data:
  cluster.name: orders
  cluster.replicas: "5"
  cluster.shards: "32"
  peers: shop-warren-0=shop-warren-0.shop-warren-nodes.sales.svc.cluster.local:7672,shop-warren-1=shop-warren-1.shop-warren-nodes.sales.svc.cluster.local:7672,shop-warren-2=shop-warren-2.shop-warren-nodes.sales.svc.cluster.local:7672,shop-warren-3=shop-warren-3.shop-warren-nodes.sales.svc.cluster.local:7672,shop-warren-4=shop-warren-4.shop-warren-nodes.sales.svc.cluster.local:7672
  replicaCount: "5"
---
# Source: warren/templates/rbac.yaml
# EndpointSlices name the zone of each pod's machine. Unlike Nodes, they can be read with rights in one namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: shop-warren-zone
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
rules:
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list]
---
# Source: warren/templates/rollout.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: shop-warren-rollout
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [shop-warren]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    resourceNames:
      - shop-warren-0
      - shop-warren-1
      - shop-warren-2
      - shop-warren-3
      - shop-warren-4
    verbs: [get, delete]
---
# Source: warren/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: shop-warren-zone
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: shop-warren-zone
subjects:
  - kind: ServiceAccount
    name: broker
    namespace: sales
---
# Source: warren/templates/rollout.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: shop-warren-rollout
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: shop-warren-rollout
subjects:
  - kind: ServiceAccount
    name: shop-warren-rollout
    namespace: sales
---
# Source: warren/templates/services.yaml
# Headless, for peer discovery: names of pods, also of those that are not ready, or a cluster that
# was stopped as a whole could never find itself again.
apiVersion: v1
kind: Service
metadata:
  name: shop-warren-nodes
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
  ports:
    - name: amqp
      port: 5672
      targetPort: amqp
    - name: http
      port: 15672
      targetPort: http
    - name: metrics
      port: 15692
      targetPort: metrics
    - name: cluster
      port: 7672
      targetPort: cluster
    - name: amqps
      port: 5671
      targetPort: amqps
    - name: https
      port: 15671
      targetPort: https
    - name: mqtt
      port: 1883
      targetPort: mqtt
    - name: mqtts
      port: 8883
      targetPort: mqtts
    - name: web-mqtt
      port: 15675
      targetPort: web-mqtt
    - name: web-mqtts
      port: 15676
      targetPort: web-mqtts
    - name: stomp
      port: 61613
      targetPort: stomp
    - name: stomps
      port: 61614
      targetPort: stomps
    - name: web-stomp
      port: 15674
      targetPort: web-stomp
    - name: web-stomps
      port: 15673
      targetPort: web-stomps
    - name: stream
      port: 5552
      targetPort: stream
    - name: streams
      port: 5551
      targetPort: streams
---
# Source: warren/templates/services.yaml
# For clients: any node that is ready serves any queue.
apiVersion: v1
kind: Service
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
spec:
  type: LoadBalancer
  selector:
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
  ports:
    - name: amqp
      port: 5672
      targetPort: amqp
    - name: http
      port: 15672
      targetPort: http
    - name: amqps
      port: 5671
      targetPort: amqps
    - name: https
      port: 15671
      targetPort: https
    - name: mqtt
      port: 1883
      targetPort: mqtt
      nodePort: 31883
    - name: mqtts
      port: 8883
      targetPort: mqtts
    - name: web-mqtt
      port: 15675
      targetPort: web-mqtt
    - name: web-mqtts
      port: 443
      targetPort: web-mqtts
    - name: stomp
      port: 61613
      targetPort: stomp
    - name: stomps
      port: 61614
      targetPort: stomps
      nodePort: 31614
    - name: web-stomp
      port: 80
      targetPort: web-stomp
    - name: web-stomps
      port: 15673
      targetPort: web-stomps
    - name: stream
      port: 5552
      targetPort: stream
      nodePort: 31552
    - name: streams
      port: 5443
      targetPort: streams
---
# Source: warren/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
spec:
  serviceName: shop-warren-nodes
  replicas: 5
  # All nodes start at once: the first one alone has no majority, and would wait for the others for ever.
  podManagementPolicy: Parallel
  # One node after the other, from the last to the first. Each must have been ready for 10 s before the next one stops,
  # so that it has caught up with what it missed. The Job of rollout.yaml replaces the pods that are not ready.
  updateStrategy:
    type: RollingUpdate
    # Without it, a pod that is deleted before its turn can come back with the old template.
    rollingUpdate: {}
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Delete
    # All nodes can be stopped by scaling to 0, and must find their data afterwards.
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: warren
      app.kubernetes.io/instance: shop
  template:
    metadata:
      labels:
        helm.sh/chart: warren-1.4.0-dev.0
        app.kubernetes.io/name: warren
        app.kubernetes.io/instance: shop
        app.kubernetes.io/version: "1.4.0.dev0"
        app.kubernetes.io/managed-by: Helm
        team: mq
      annotations:
        kubectl.kubernetes.io/default-container: warren
        prometheus.io/path: /metrics
        prometheus.io/port: "15692"
        prometheus.io/scrape: "true"
    spec:
      serviceAccountName: broker
      automountServiceAccountToken: false
      # Variables like WARREN_PORT, which Kubernetes makes of services, are no settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      priorityClassName: "high"
      securityContext:
        fsGroup: 5672
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 5672
        runAsNonRoot: true
        runAsUser: 5672
        seccompProfile:
          type: RuntimeDefault
      initContainers:
        - name: zone
          image: "warren:1.4.0.dev0"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command:
            - python3
            - -c
            - |
              """Writes the zone of this pod's machine to a file: zone.py SERVICE CREDENTIALS_DIRECTORY FILE.
              
              A node works without a zone, so a failure is logged and does not keep it from starting.
              """
              
              import http.client
              import json
              import os
              import ssl
              import sys
              import time
              from pathlib import Path
              
              WAIT_S_MAX = 15
              POLL_S = 0.3
              
              
              def find_zone(service: str, credentials: Path) -> str:
                  """Kubernetes adds a pod to the EndpointSlices a moment after the pod has got its address."""
                  deadline = time.monotonic() + WAIT_S_MAX
                  while time.monotonic() < deadline:
                      for endpoint in list_endpoints(service, credentials):
                          if endpoint.get("nodeName") == os.environ["POD_HOST"]:
                              return endpoint.get("zone", "")
                      time.sleep(POLL_S)
                  raise TimeoutError(f"the Service {service} does not list this pod")
              
              
              def list_endpoints(service: str, credentials: Path) -> list[dict[str, str]]:
                  namespace, token = ((credentials / name).read_text() for name in ("namespace", "token"))
                  connection = http.client.HTTPSConnection(
                      os.environ["KUBERNETES_SERVICE_HOST"],
                      int(os.environ["KUBERNETES_SERVICE_PORT"]),
                      timeout=5,
                      context=ssl.create_default_context(cafile=credentials / "ca.crt"),
                  )
                  path = f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices"
                  query = f"labelSelector=kubernetes.io/service-name%3D{service}"
                  connection.request("GET", f"{path}?{query}", headers={"Authorization": f"Bearer {token}"})
                  response = connection.getresponse()
                  if response.status != 200:
                      raise OSError(f"the API server answers {response.status} {response.reason} for {path}")
                  return [endpoint for each in json.load(response)["items"] for endpoint in each.get("endpoints") or []]
              
              
              if __name__ == "__main__":
                  try:
                      zone = os.environ["POD_ZONE"] or find_zone(sys.argv[1], Path(sys.argv[2]))
                  except (OSError, ValueError, http.client.HTTPException) as error:
                      print(f"the zone is unknown, so replicas are spread over machines only: {error}")
                  else:
                      Path(sys.argv[3]).write_text(zone)
                      print(f"zone: {zone}" if zone else "the machine has no label topology.kubernetes.io/zone")
            - shop-warren-nodes
            - /var/run/kubernetes
            - /run/pod/zone
          env:
            - name: POD_HOST
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: POD_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 512Mi
          volumeMounts:
            - name: warren-pod
              mountPath: /run/pod
            # Only this container gets a token.
            - name: warren-api-access
              mountPath: /var/run/kubernetes
              readOnly: true
        - name: restore
          image: "warren:1.4.0.dev0"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command:
            - bash
            - -c
            - |
              # Fills an empty volume from a backup, unless the cluster runs already: restore URL ARGUMENTS...
              # A pod that comes later, or has lost its volume, gets newer data from the other nodes.
              # As for Kubernetes' own probes, the certificate is not verified: the request carries no secret.
              probe='import ssl, sys, urllib.request as r
              tls = ssl.create_default_context()
              tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
              r.build_opener(r.ProxyHandler({}), r.HTTPSHandler(context=tls)).open(sys.argv[1], timeout=10)'
              if python3 -c "$probe" "$1/health/ready" 2>/dev/null; then
                echo "the cluster is running: nothing is restored"
                exit 0
              fi
              exec docker-entrypoint.sh restore "${@:2}"
            - restore
            - http://shop-warren:15672
            - "/backup/warren"
            - "--backup=20260101T030000Z-3fa2"
          env:
            - name: WARREN_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: WARREN_CLUSTER_NAME
              value: "orders"
            - name: WARREN_PEERS
              valueFrom:
                configMapKeyRef:
                  name: shop-warren-formation
                  key: peers
            - name: WARREN_CLUSTER_SECRET
              valueFrom:
                secretKeyRef:
                  name: nodes
                  key: secret
            - name: WARREN_SHARDS
              value: "32"
            - name: WARREN_REPLICAS
              valueFrom:
                configMapKeyRef:
                  name: shop-warren-formation
                  key: cluster.replicas
            - name: WARREN_DATA
              value: "/data/warren"
            - name: WARREN_AMQP
              value: "0.0.0.0:5672"
            - name: WARREN_HTTP
              value: "0.0.0.0:15672"
            - name: WARREN_METRICS
              value: "0.0.0.0:15692"
            - name: WARREN_CLUSTER
              value: "0.0.0.0:7672"
            - name: WARREN_AMQPS
              value: "0.0.0.0:5671"
            - name: WARREN_HTTPS
              value: "0.0.0.0:15671"
            - name: WARREN_MQTT
              value: "0.0.0.0:1883"
            - name: WARREN_MQTTS
              value: "0.0.0.0:8883"
            - name: WARREN_WEB_MQTT
              value: "0.0.0.0:15675"
            - name: WARREN_WEB_MQTTS
              value: "0.0.0.0:15676"
            - name: WARREN_STOMP
              value: "0.0.0.0:61613"
            - name: WARREN_STOMPS
              value: "0.0.0.0:61614"
            - name: WARREN_WEB_STOMP
              value: "0.0.0.0:15674"
            - name: WARREN_WEB_STOMPS
              value: "0.0.0.0:15673"
            - name: WARREN_STREAM
              value: "0.0.0.0:5552"
            - name: WARREN_STREAMS
              value: "0.0.0.0:5551"
            - name: WARREN_DEFAULT_USER
              valueFrom:
                secretKeyRef:
                  name: logins
                  key: user
            - name: WARREN_DEFAULT_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: logins
                  key: password
            - name: WARREN_TLS_CERTIFICATE_FILE
              value: /tls/tls.crt
            - name: WARREN_TLS_KEY_FILE
              value: /tls/tls.key
            - name: WARREN_TLS_CA_FILE
              value: /tls/ca.crt
            - name: WARREN_CLUSTER_CERTIFICATE_FILE
              value: /tls/tls.crt
            - name: WARREN_CLUSTER_KEY_FILE
              value: /tls/tls.key
            - name: WARREN_CLUSTER_CA_FILE
              value: /tls/ca.crt
            - name: WARREN_DEFINITIONS
              value: /definitions/shop.json
            - name: POD_HOST
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: POD_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: POD_ZONE_FILE
              value: /run/pod/zone
            - name: POD_SEEDS
              value: shop-warren-nodes.sales.svc.cluster.local:7672
            - name: POD_ADVERTISE
              value: $(WARREN_NAME).shop-warren-nodes.sales.svc.cluster.local:7672
            - name: WARREN_HEARTBEAT_S
              value: "30"
            - name: WARREN_LINK_TARGETS
              value: "*.example.com:5671"
            - name: WARREN_LOG_LEVEL
              value: "debug"
            - name: WARREN_OAUTH_KEYS_FILE
              value: "/oauth/keys.json"
            - name: WARREN_OAUTH_RESOURCE_SERVER_ID
              value: "shop"
            - name: WARREN_STREAM_ADVERTISED_HOST
              value: "shop-warren.sales.svc"
            - name: WARREN_STREAM_ADVERTISED_PORT
              value: "5552"
            - name: WARREN_STREAM_ADVERTISED_TLS_PORT
              value: "5443"
            - name: WARREN_TLS_LOGIN_FROM
              value: "distinguished_name"
            - name: WARREN_WEB_MQTT_ORIGINS
              value: "https://shop.example.com"
            - name: TZ
              value: UTC
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 512Mi
          volumeMounts:
            - name: data
              mountPath: /data
            - name: tmp
              mountPath: /tmp
            - name: warren-pod
              mountPath: /run/pod
              readOnly: true
            - name: tls
              mountPath: /tls
              readOnly: true
            - name: definitions
              mountPath: /definitions
              readOnly: true
            - name: oauth
              mountPath: /oauth
              readOnly: true
            - mountPath: /more
              name: more
            - name: warren-backup
              mountPath: /backup
      containers:
        - name: warren
          image: "warren:1.4.0.dev0"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - name: WARREN_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: WARREN_CLUSTER_NAME
              value: "orders"
            - name: WARREN_PEERS
              valueFrom:
                configMapKeyRef:
                  name: shop-warren-formation
                  key: peers
            - name: WARREN_CLUSTER_SECRET
              valueFrom:
                secretKeyRef:
                  name: nodes
                  key: secret
            - name: WARREN_SHARDS
              value: "32"
            - name: WARREN_REPLICAS
              valueFrom:
                configMapKeyRef:
                  name: shop-warren-formation
                  key: cluster.replicas
            - name: WARREN_DATA
              value: "/data/warren"
            - name: WARREN_AMQP
              value: "0.0.0.0:5672"
            - name: WARREN_HTTP
              value: "0.0.0.0:15672"
            - name: WARREN_METRICS
              value: "0.0.0.0:15692"
            - name: WARREN_CLUSTER
              value: "0.0.0.0:7672"
            - name: WARREN_AMQPS
              value: "0.0.0.0:5671"
            - name: WARREN_HTTPS
              value: "0.0.0.0:15671"
            - name: WARREN_MQTT
              value: "0.0.0.0:1883"
            - name: WARREN_MQTTS
              value: "0.0.0.0:8883"
            - name: WARREN_WEB_MQTT
              value: "0.0.0.0:15675"
            - name: WARREN_WEB_MQTTS
              value: "0.0.0.0:15676"
            - name: WARREN_STOMP
              value: "0.0.0.0:61613"
            - name: WARREN_STOMPS
              value: "0.0.0.0:61614"
            - name: WARREN_WEB_STOMP
              value: "0.0.0.0:15674"
            - name: WARREN_WEB_STOMPS
              value: "0.0.0.0:15673"
            - name: WARREN_STREAM
              value: "0.0.0.0:5552"
            - name: WARREN_STREAMS
              value: "0.0.0.0:5551"
            - name: WARREN_DEFAULT_USER
              valueFrom:
                secretKeyRef:
                  name: logins
                  key: user
            - name: WARREN_DEFAULT_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: logins
                  key: password
            - name: WARREN_TLS_CERTIFICATE_FILE
              value: /tls/tls.crt
            - name: WARREN_TLS_KEY_FILE
              value: /tls/tls.key
            - name: WARREN_TLS_CA_FILE
              value: /tls/ca.crt
            - name: WARREN_CLUSTER_CERTIFICATE_FILE
              value: /tls/tls.crt
            - name: WARREN_CLUSTER_KEY_FILE
              value: /tls/tls.key
            - name: WARREN_CLUSTER_CA_FILE
              value: /tls/ca.crt
            - name: WARREN_DEFINITIONS
              value: /definitions/shop.json
            - name: POD_HOST
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: POD_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: POD_ZONE_FILE
              value: /run/pod/zone
            - name: POD_SEEDS
              value: shop-warren-nodes.sales.svc.cluster.local:7672
            - name: POD_ADVERTISE
              value: $(WARREN_NAME).shop-warren-nodes.sales.svc.cluster.local:7672
            - name: WARREN_HEARTBEAT_S
              value: "30"
            - name: WARREN_LINK_TARGETS
              value: "*.example.com:5671"
            - name: WARREN_LOG_LEVEL
              value: "debug"
            - name: WARREN_OAUTH_KEYS_FILE
              value: "/oauth/keys.json"
            - name: WARREN_OAUTH_RESOURCE_SERVER_ID
              value: "shop"
            - name: WARREN_STREAM_ADVERTISED_HOST
              value: "shop-warren.sales.svc"
            - name: WARREN_STREAM_ADVERTISED_PORT
              value: "5552"
            - name: WARREN_STREAM_ADVERTISED_TLS_PORT
              value: "5443"
            - name: WARREN_TLS_LOGIN_FROM
              value: "distinguished_name"
            - name: WARREN_WEB_MQTT_ORIGINS
              value: "https://shop.example.com"
            - name: TZ
              value: UTC
          ports:
            - name: amqp
              containerPort: 5672
            - name: http
              containerPort: 15672
            - name: metrics
              containerPort: 15692
            - name: cluster
              containerPort: 7672
            - name: amqps
              containerPort: 5671
            - name: https
              containerPort: 15671
            - name: mqtt
              containerPort: 1883
            - name: mqtts
              containerPort: 8883
            - name: web-mqtt
              containerPort: 15675
            - name: web-mqtts
              containerPort: 15676
            - name: stomp
              containerPort: 61613
            - name: stomps
              containerPort: 61614
            - name: web-stomp
              containerPort: 15674
            - name: web-stomps
              containerPort: 15673
            - name: stream
              containerPort: 5552
            - name: streams
              containerPort: 5551
          lifecycle:
            preStop:
              exec:
                # The last 20 s of the grace period are for the stop itself.
                command:
                  - bash
                  - -c
                  - |
                    # Delays a pod's stop until the other nodes have a majority without it: pre-stop PORT SECONDS_MAX
                    must_wait() {
                      exec 3<>"/dev/tcp/localhost/$1" || return 1
                      printf 'GET /health/stoppable HTTP/1.0\r\n\r\n' >&3
                      # A busy node is polled again. An image without the route answers 401 or 404.
                      read -r -t 2 _ status _ <&3 || status=503
                      [ "$status" = 503 ]
                    }
                    # Meanwhile Kubernetes takes the pod out of the Service, so that its clients reconnect to another pod.
                    sleep 3
                    while [ "$SECONDS" -lt "$2" ] && must_wait "$1"; do sleep 0.5; done
                    # Pods that are deleted together all ask before the first one stops, and do not wait for each other.
                    sleep 2
                  - pre-stop
                  - "15672"
                  - "40"
          # A start takes up to 5 minutes where much was written before; only then is a node that does not answer restarted.
          startupProbe:
            httpGet:
              path: /health/live
              port: http
              scheme: HTTP
            failureThreshold: 150
            periodSeconds: 2
          # Liveness means that the process answers, whatever the other nodes do: a restart would not bring them back.
          livenessProbe:
            httpGet:
              path: /health/live
              port: http
              scheme: HTTP
            failureThreshold: 6
            periodSeconds: 10
            timeoutSeconds: 5
          # Clients are sent to nodes that are ready, and a rolling restart and the disruption budget count them. A node
          # without a majority is not ready. A standby and a retired primary pass: they must be updated, and reach each
          # other through their Services. They refuse connections on the ports for clients.
          readinessProbe:
            httpGet:
              path: /health/ready?standbyok=true
              port: http
              scheme: HTTP
            failureThreshold: 2
            periodSeconds: 2
            timeoutSeconds: 3
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 512Mi
          volumeMounts:
            - name: data
              mountPath: /data
            - name: tmp
              mountPath: /tmp
            - name: warren-pod
              mountPath: /run/pod
              readOnly: true
            - name: tls
              mountPath: /tls
              readOnly: true
            - name: definitions
              mountPath: /definitions
              readOnly: true
            - name: oauth
              mountPath: /oauth
              readOnly: true
            - mountPath: /more
              name: more
      volumes:
        - name: tmp
          emptyDir: {}
        - name: tls
          secret:
            secretName: shop-warren-tls
            defaultMode: 0440
        - name: definitions
          configMap:
            name: shop-definitions
        - name: oauth
          configMap:
            name: shop-keys
        - name: warren-pod
          emptyDir: {}
        - name: warren-api-access
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
        - name: warren-backup
          persistentVolumeClaim:
            claimName: backups
        - configMap:
            name: more
          name: more
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: warren
              app.kubernetes.io/instance: shop
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/instance: shop
                  app.kubernetes.io/name: warren
              topologyKey: topology.kubernetes.io/zone
            weight: 100
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: warren
          app.kubernetes.io/instance: shop
        annotations:
          backup: "true"
      spec:
        accessModes:
          - ReadWriteOnce
        storageClassName: "fast"
        resources:
          requests:
            storage: 100Gi
---
# Source: warren/templates/rollout.yaml
apiVersion: batch/v1
kind: Job
metadata:
  # Each change of the StatefulSet gets a new Job.
  name: shop-warren-rollout-872b30ee
  labels:
    app.kubernetes.io/component: rollout
    app.kubernetes.io/instance: shop
    team: mq
spec:
  template:
    metadata:
      labels:
        app.kubernetes.io/component: rollout
        app.kubernetes.io/instance: shop
        team: mq
      annotations:
        mesh: "false"
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 5672
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 5672
        runAsNonRoot: true
        runAsUser: 5672
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: shop-warren-rollout
      containers:
        - name: rollout
          image: "warren:1.4.0.dev0"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          # Any uid may enter it.
          workingDir: /
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 128Mi
          command:
            - python3
            - -c
            - |
              """Replaces the outdated pods on which a rolling update would wait for ever.
              
              rollout.py CREDENTIALS_DIRECTORY STATEFUL_SET FAILURES_TOLERATED
              
              Kubernetes replaces one pod, and waits until it is ready. In a cluster that is down it never is, because one node has no
              majority. This program replaces the pods that are not ready, leaves the others to Kubernetes, and ends when no pod is
              outdated. It needs only the standard library, because it must run in whichever image the values name.
              """
              
              import http.client
              import json
              import os
              import ssl
              import sys
              import time
              from pathlib import Path
              from typing import Any, NamedTuple
              
              POLL_S = 1
              SETTLE_S = 10
              """A node that runs gets this time to become ready. It outlasts an election, and a pod's usual stop."""
              KUBELET_REASONS = ("ContainersNotReady", "ReadinessGatesNotReady")
              """Why a pod is not ready, although its node may serve."""
              Json = dict[str, Any]
              
              
              class Pod(NamedTuple):
                  """`has_started` and `is_serving` are about the node's container, and `is_ready` is about all containers."""
              
                  name: str
                  uid: str
                  version: str
                  is_outdated: bool
                  is_stopping: bool
                  has_started: bool
                  is_serving: bool
                  is_ready: bool
              
                  @classmethod
                  def of(cls, pod: Json, revision: str) -> "Pod":  # noqa: UP037
                      metadata, status = pod["metadata"], pod["status"]
                      node: Json = next(
                          (each for each in status.get("containerStatuses", []) if each["name"] == "warren"), {}
                      )
                      ready: Json = next((each for each in status.get("conditions", []) if each["type"] == "Ready"), {})
                      # On a machine that is lost, nobody updates the containers' status. Only the pod's condition changes.
                      is_lost = ready.get("status") != "True" and ready.get("reason") not in KUBELET_REASONS
                      return cls(
                          metadata["name"],
                          metadata["uid"],
                          metadata["resourceVersion"],
                          is_outdated=metadata["labels"].get("controller-revision-hash") != revision,
                          is_stopping="deletionTimestamp" in metadata,
                          has_started=node.get("started", False),
                          is_serving=node.get("ready", False) and not is_lost,
                          is_ready=ready.get("status") == "True",
                      )
              
              
              class Rollout:
                  """Decides which pods go, from one look at them after the other."""
              
                  def __init__(self, failures_tolerated: int) -> None:
                      self._failures_tolerated = failures_tolerated
                      self._unready_since_s: dict[str, float] = {}
                      self._seen_serving: set[str] = set()
              
                  def choose(self, pods: list[Pod], count: int, now_s: float) -> list[Pod]:
                      """The pods to replace now. `count` is how many there should be."""
                      self._seen_serving.update(pod.uid for pod in pods if pod.is_serving)
                      stuck = [pod for pod in pods if pod.is_outdated and not pod.is_ready and not pod.is_stopping]
                      self._unready_since_s = {pod.uid: self._unready_since_s.get(pod.uid, now_s) for pod in stuck}
                      # A pod that has served can come back by itself, so it gets no template with which no node has started yet.
                      is_proven = any(pod.has_started and not pod.is_outdated for pod in pods)
                      if dead := [
                          pod for pod in stuck if not pod.has_started and (is_proven or pod.uid not in self._seen_serving)
                      ]:
                          return dead
                      settled = [pod for pod in stuck if now_s - self._unready_since_s[pod.uid] >= SETTLE_S]
                      serving = {pod.name for pod in pods if pod.is_serving}
                      # Some releases of Kubernetes do not even replace the first pod while one is not ready.
                      is_untried = len(pods) == count and all(pod.is_outdated for pod in pods)
                      if not (is_proven or is_untried):
                          return []
                      if is_proven and not serving:
                          return settled
                      # A node that runs may vote although it is not ready, so those that serve must be a majority without it.
                      spare = [
                          pod
                          for pod in settled
                          if not serving or count - len(serving - {pod.name}) <= self._failures_tolerated
                      ]
                      if spare:
                          self._unready_since_s.clear()
                      return spare[-1:]
              
              
              class Api(NamedTuple):
                  credentials: Path
              
                  def request(self, method: str, group: str, path: str, body: Json | None = None) -> Json:
                      """Empty if the object is gone, or has changed. Raises OSError."""
                      namespace, token = ((self.credentials / name).read_text() for name in ("namespace", "token"))
                      connection = http.client.HTTPSConnection(
                          os.environ["KUBERNETES_SERVICE_HOST"],
                          int(os.environ["KUBERNETES_SERVICE_PORT"]),
                          timeout=15,
                          context=ssl.create_default_context(cafile=self.credentials / "ca.crt"),
                      )
                      headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
                      try:
                          connection.request(
                              method, f"/{group}/namespaces/{namespace}/{path}", body and json.dumps(body), headers
                          )
                          response = connection.getresponse()
                          if response.status in (404, 409):
                              return {}
                          if response.status >= 300:
                              raise OSError(f"the API server answers {response.status} {response.reason} for {path}")
                          return dict(json.load(response))
                      finally:
                          connection.close()
              
              
              def advance(api: Api, name: str, rollout: Rollout) -> bool:
                  """Replace what is due. Returns whether no outdated pod is left."""
                  stateful_set = api.request("GET", "apis/apps/v1", f"statefulsets/{name}")
                  if (
                      not stateful_set
                      or stateful_set["status"].get("observedGeneration") != stateful_set["metadata"]["generation"]
                  ):
                      return False
                  spec = stateful_set["spec"]
                  if spec["updateStrategy"].get("rollingUpdate", {}).get("partition"):
                      print("the StatefulSet has a partition, so whoever has set it rolls it out")
                      return True
                  found = [api.request("GET", "api/v1", f"pods/{name}-{number}") for number in range(spec["replicas"])]
                  pods = [Pod.of(each, stateful_set["status"]["updateRevision"]) for each in found if each]
                  for pod in rollout.choose(pods, spec["replicas"], time.monotonic()):
                      unchanged = {"preconditions": {"uid": pod.uid, "resourceVersion": pod.version}}
                      if api.request("DELETE", "api/v1", f"pods/{pod.name}", unchanged):
                          print(f"replacing {pod.name}, which is outdated and not ready", flush=True)
                  return not any(pod.is_outdated for pod in pods)
              
              
              def main(credentials: str, name: str, failures_tolerated: str) -> None:
                  api, rollout = Api(Path(credentials)), Rollout(int(failures_tolerated))
                  problem = ""
                  while True:
                      try:
                          if advance(api, name, rollout):
                              print("no pod is left to replace")
                              return
                      except (OSError, http.client.HTTPException) as error:
                          if str(error) != problem:
                              print(f"trying again: {error}", flush=True)
                          problem = str(error)
                      time.sleep(POLL_S)
              
              
              if __name__ == "__main__":
                  main(*sys.argv[1:])
            - /var/run/kubernetes
            - shop-warren
            - "2"
          volumeMounts:
            - name: warren-api-access
              mountPath: /var/run/kubernetes
              readOnly: true
      volumes:
        - name: warren-api-access
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
---
# Source: warren/templates/backup.yaml
apiVersion: batch/v1
kind: CronJob
metadata:
  name: shop-warren-backup
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
spec:
  schedule: "0 3 * * *"
  timeZone: "UTC"
  suspend: false
  # A target takes one writer at a time.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # Else one Job that never ends would keep all later ones from starting.
      activeDeadlineSeconds: 21600
      template:
        metadata:
          labels:
            app.kubernetes.io/component: backup
            app.kubernetes.io/instance: shop
            team: mq
          annotations:
            mesh: "false"
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            fsGroup: 5672
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 5672
            runAsNonRoot: true
            runAsUser: 5672
            seccompProfile:
              type: RuntimeDefault
          serviceAccountName: broker
          containers:
            - name: backup
              image: "warren:1.4.0.dev0"
              imagePullPolicy: IfNotPresent
              securityContext:
                allowPrivilegeEscalation: false
                capabilities:
                  drop:
                  - ALL
                readOnlyRootFilesystem: true
              # Any uid may enter it.
              workingDir: /
              terminationMessagePolicy: FallbackToLogsOnError
              resources:
                limits:
                  memory: 512Mi
                requests:
                  cpu: 50m
                  memory: 128Mi
              env:
                - name: SERVICE
                  value: "shop-warren:15672"
                - name: LOGIN
                  valueFrom:
                    secretKeyRef:
                      name: logins
                      key: user
                - name: PASSWORD
                  valueFrom:
                    secretKeyRef:
                      name: logins
                      key: password
              envFrom:
                - secretRef:
                    name: s3
              command: [bash, -euo, pipefail, -c]
              args:
                - |
                  encode='import os, urllib.parse as u; print(*[u.quote(os.environ[name], "") for name in ("LOGIN", "PASSWORD")], sep=":")'
                  export WARREN_URL="http://$(python3 -c "$encode")@$SERVICE"
                  exec warren backup "$@"
                - backup
                - "s3://mq/shop"
                - --keep=7
              volumeMounts:
                - name: warren-backup
                  mountPath: /s3
          volumes:
            - name: warren-backup
              secret:
                secretName: s3
---
# Source: warren/templates/routes.yaml
# The management page and the HTTP API. The page works at the root of a host only.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
  annotations:
    a: "1"
spec:
  ingressClassName: "nginx"
  tls:
    - hosts:
      - mq.example.com
      secretName: mq
  rules:
    - host: "mq.example.com"
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: shop-warren
                port:
                  name: http
---
# Source: warren/templates/certificate.yaml
# One certificate for all nodes. cert-manager writes it to the Secret, and renews it.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: shop-warren-tls
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
spec:
  secretName: shop-warren-tls
  issuerRef:
    name: authority
    kind: ClusterIssuer
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
  # Nodes call each other, so the certificate is a client certificate, too.
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - localhost
    - shop-warren
    - shop-warren.sales
    - shop-warren.sales.svc
    - shop-warren.sales.svc.cluster.local
    - shop-warren-nodes.sales.svc.cluster.local
    - "*.shop-warren-nodes.sales.svc.cluster.local"
    - "mq.example.com"
---
# Source: warren/templates/routes.yaml
# The management page and the HTTP API.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
spec:
  parentRefs:
    - name: public
  hostnames:
    - mq.example.com
  rules:
    - backendRefs:
        - name: shop-warren
          port: 15672
      timeouts:
        request: 0s
---
# Source: warren/templates/monitoring.yaml
# docs/operations/monitoring.md says what each alert asks you to do.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
    release: prometheus
spec:
  groups:
  - name: warren
    rules:
    - alert: WarrenAlarm
      annotations:
        description: '`warren status` says more.'
        summary: '{{ $labels.instance }} shows the alarm {{ $labels.alarm }}'
      expr: max by (job, instance, alarm) (warren_alarm{job="shop-warren-nodes", namespace="sales",
        alarm!~"time|move_stuck|few_replicas|placement|no_seeds|internal_error|link_stalled|dedup_window|sessions_evicted|backlogs_evicted|work_paused|dead_letters|slow_subscriber|loop_full|scrub|standby_behind|retired"})
        > 0
      for: 1m
      labels:
        severity: critical
    - alert: WarrenMembersNeedAttention
      annotations:
        description: Queues work. `warren status` and `warren nodes` say more.
        summary: the cluster shows the alarm {{ $labels.alarm }}
      expr: max by (job, alarm) (warren_alarm{job="shop-warren-nodes", namespace="sales",
        alarm=~"move_stuck|few_replicas|placement|no_seeds"}) > 0
      for: 5m
      labels:
        severity: warning
    - alert: WarrenInternalError
      annotations:
        description: Queues work. The node's log has the traceback; please report it.
        summary: '{{ $labels.instance }} has met a bug, and has ended one connection,
          link or request'
      expr: max by (job, instance) (warren_alarm{job="shop-warren-nodes", namespace="sales",
        alarm=~"internal_error"}) > 0
      for: 1m
      labels:
        severity: warning
    - alert: WarrenLinkStalled
      annotations:
        description: Its messages wait at their source. `warren links` shows which link
          it is, and why.
        summary: a shovel, a federation link or an MQTT bridge carries nothing
      expr: max by (job) (warren_alarm{job="shop-warren-nodes", namespace="sales", alarm=~"link_stalled"})
        > 0
      for: 1m
      labels:
        severity: warning
    - alert: WarrenSessionsWereEvicted
      annotations:
        description: Their messages are gone. `warren status` names the clients. Add
          disk space.
        summary: MQTT sessions were ended to avert the disk alarm
      expr: max by (job) (warren_alarm{job="shop-warren-nodes", namespace="sales", alarm=~"sessions_evicted"})
        > 0
      for: 1m
      labels:
        severity: warning
    - alert: WarrenBacklogsWereEvicted
      annotations:
        description: Their messages are gone. `warren status` names the queues. Add
          disk space.
        summary: exclusive queues or waiting dead letters were dropped to avert the
          disk alarm
      expr: max by (job) (warren_alarm{job="shop-warren-nodes", namespace="sales", alarm=~"backlogs_evicted"})
        > 0
      for: 1m
      labels:
        severity: warning
    - alert: WarrenDedupWindowIsCutShort
      annotations:
        description: The metric warren_queue_dedup_ids_evicted_early_total names the
          queue. Raise its x-dedup-max, or shorten its x-dedup-window.
        summary: a queue forgets deduplication ids before their window ends
      expr: max by (job) (warren_alarm{job="shop-warren-nodes", namespace="sales", alarm=~"dedup_window"})
        > 0
      for: 1m
      labels:
        severity: warning
    - alert: WarrenWorkIsPaused
      annotations:
        description: '`warren status` names the queue, and says what to do.'
        summary: a policy or dead letters wait for memory
      expr: max by (job) (warren_alarm{job="shop-warren-nodes", namespace="sales", alarm=~"work_paused"})
        > 0
      for: 1m
      labels:
        severity: warning
    - alert: WarrenDeadLettersWait
      annotations:
        description: '`warren status` names the queue, and says what to do.'
        summary: dead letters wait for a target that is missing, full or away
      expr: max by (job) (warren_alarm{job="shop-warren-nodes", namespace="sales", alarm=~"dead_letters"})
        > 0
      for: 1m
      labels:
        severity: warning
    - alert: WarrenSubscriberIsSlow
      annotations:
        description: '`warren status` names the queue and its connection, and says what
          to do.'
        summary: the backlog of an exclusive queue grows on the disk
      expr: max by (job, instance) (warren_alarm{job="shop-warren-nodes", namespace="sales",
        alarm=~"slow_subscriber"}) > 0
      for: 1m
      labels:
        severity: warning
    - alert: WarrenLoopIsFull
      annotations:
        description: A process uses only one core. `warren status` names the cause,
          and what helps with this load.
        summary: an event loop of {{ $labels.instance }} is full, so its clients wait
      expr: max by (job, instance) (warren_alarm{job="shop-warren-nodes", namespace="sales",
        alarm=~"loop_full"}) > 0
      for: 5m
      labels:
        severity: warning
    - alert: WarrenScrubNeedsAttention
      annotations:
        description: Queues work. Check the disk, and run `warren disks scrub`.
        summary: the scrub of {{ $labels.instance }} has repaired damage, or cannot
          go on
      expr: max by (job, instance) (warren_alarm{job="shop-warren-nodes", namespace="sales",
        alarm=~"scrub"}) > 0
      for: 1m
      labels:
        severity: warning
    - alert: WarrenStandbyIsBehind
      annotations:
        description: A forced switch would lose all that is newer. `warren standby status`
          at the standby says why.
        summary: the copy of a standby is too old
      expr: max by (job) (warren_alarm{job="shop-warren-nodes", namespace="sales", alarm=~"standby_behind"})
        > 0
      for: 2m
      labels:
        severity: warning
    - alert: WarrenClusterIsRetired
      annotations:
        description: It serves no clients. `warren status` says what to do.
        summary: the cluster is retired, and does not follow its successor
      expr: max by (job) (warren_alarm{job="shop-warren-nodes", namespace="sales", alarm=~"retired"})
        > 0
      for: 5m
      labels:
        severity: warning
    - alert: WarrenNodeAway
      annotations:
        description: Start it. If a majority of the nodes is away, nothing can be published.
        summary: '{{ $labels.instance }} serves no clients'
      expr: up{job="shop-warren-nodes", namespace="sales"} == 0 or (warren_ready{job="shop-warren-nodes",
        namespace="sales"} == 0 unless on (job, instance) warren_node_state{job="shop-warren-nodes",
        namespace="sales", state!="active"} == 1 unless on (job, instance) warren_site_role{job="shop-warren-nodes",
        namespace="sales", role!="primary"} == 1)
      for: 2m
      labels:
        severity: critical
    - alert: WarrenPeerUnreachable
      annotations:
        description: Start it, or repair its links. `warren status` says how many more
          failures the cluster survives.
        summary: other nodes do not reach {{ $labels.peer }}
      expr: max by (job, peer) (erlang_vm_dist_node_state{job="shop-warren-nodes", namespace="sales"}
        < 3)
      for: 2m
      labels:
        severity: critical
    - alert: WarrenBackupIsOld
      annotations:
        description: Look at the log of the job that runs `warren backup`.
        summary: the last backup is {{ $value | humanizeDuration }} old
      expr: time() - max by (job) (warren_last_backup_timestamp_seconds{job="shop-warren-nodes",
        namespace="sales"}) > 2 * 86400
      for: 10m
      labels:
        severity: warning
    - alert: WarrenConfirmsAreSlow
      annotations:
        description: Look for a slow disk (warren_flush_seconds) or a slow network between
          the nodes.
        summary: publishers wait {{ $value | humanizeDuration }} for confirms
      expr: histogram_quantile(0.99, sum by (job, le) (rate(warren_confirm_seconds_bucket{job="shop-warren-nodes",
        namespace="sales"}[5m]))) > 0.5
      for: 10m
      labels:
        severity: warning
    - alert: WarrenQueuesGrow
      annotations:
        description: Look for queues without consumers, and for consumers that are too
          slow.
        summary: '{{ $value }} messages wait, and more come than go'
      expr: sum by (job) (rabbitmq_queue_messages_ready{job="shop-warren-nodes", namespace="sales"})
        > 10000 and sum by (job) (deriv(rabbitmq_queue_messages_ready{job="shop-warren-nodes",
        namespace="sales"}[30m])) > 0 unless sum by (job) (rabbitmq_queue_messages_ready{job="shop-warren-nodes",
        namespace="sales"}) - sum by (job) (warren_queues_messages_limited{job="shop-warren-nodes",
        namespace="sales"} > 0) <= 10000 unless sum by (job) (deriv(rabbitmq_queue_messages_ready{job="shop-warren-nodes",
        namespace="sales"}[30m])) <= 1.01 * sum by (job) (deriv(warren_queues_messages_limited{job="shop-warren-nodes",
        namespace="sales"}[30m]))
      for: 30m
      labels:
        severity: warning
    - alert: WarrenDiskFillsUp
      annotations:
        description: Publishers will have to wait then. Empty queues that nobody needs,
          or make the disk larger.
        summary: the disk of {{ $labels.instance }} is full within a day
      expr: predict_linear(rabbitmq_disk_space_available_bytes{job="shop-warren-nodes",
        namespace="sales"}[6h], 86400) < rabbitmq_disk_space_available_limit_bytes{job="shop-warren-nodes",
        namespace="sales"}
      for: 1h
      labels:
        severity: warning
    - alert: WarrenMessagesAreLost
      annotations:
        description: The column LOST of `warren queues` shows which queues, and `warren
          trace` finds a message.
        summary: queues have dropped unfinished messages, with the reason {{ $labels.reason
          }}
      expr: sum by (job, reason) (increase(warren_messages_lost_total{job="shop-warren-nodes",
        namespace="sales"}[10m])) > 0
      labels:
        severity: warning
    - alert: WarrenConsumersAreStuck
      annotations:
        description: '`warren consumers` shows which they are, and their clients.'
        summary: '{{ $value }} consumers{{ with $labels.queue }} of the queue {{ . }}
          in {{ $labels.vhost }}{{ end }} hold messages and make no progress'
      expr: sum by (job, vhost, queue) (warren_queue_consumers_stuck{job="shop-warren-nodes",
        namespace="sales"}) > 0 or on (job) sum by (job) (warren_queues_consumers_stuck{job="shop-warren-nodes",
        namespace="sales"}) > 0
      for: 10m
      labels:
        severity: warning
    - alert: WarrenMessagesWaitLong
      annotations:
        description: The overview of the management UI lists the queues with the longest
          waits.
        summary: messages wait {{ $value | humanizeDuration }} for a consumer, on average
      expr: sum by (job) (rate(warren_queues_wait_seconds_sum{job="shop-warren-nodes",
        namespace="sales"}[10m])) / sum by (job) (rate(warren_queues_wait_seconds_count{job="shop-warren-nodes",
        namespace="sales"}[10m])) > 300
      for: 30m
      labels:
        severity: warning
---
# Source: warren/templates/monitoring.yaml
# Prometheus scrapes every node, also one that is not ready.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
    release: prometheus
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: warren
      app.kubernetes.io/instance: shop
  endpoints:
    # Only the headless service has this port.
    - port: metrics
---
# Source: warren/templates/routes.yaml
# AMQP.
apiVersion: gateway.networking.k8s.io/v1alpha2
kind: TCPRoute
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
spec:
  parentRefs:
    - name: public
  rules:
    - backendRefs:
        - name: shop-warren
          port: 5671
---
# Source: warren/templates/tests/message.yaml
# For `helm test`: a message goes into the cluster and comes out again. The pod stays until the next test, for `--logs`.
apiVersion: v1
kind: Pod
metadata:
  name: shop-warren-test
  annotations:
    helm.sh/hook: test
    mesh: "false"
  labels:
    app.kubernetes.io/component: test
    app.kubernetes.io/instance: shop
    team: mq
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    fsGroup: 5672
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 5672
    runAsNonRoot: true
    runAsUser: 5672
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: message
      image: "warren:1.4.0.dev0"
      imagePullPolicy: IfNotPresent
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
      # Any uid may enter it.
      workingDir: /
      terminationMessagePolicy: FallbackToLogsOnError
      resources:
        limits:
          memory: 512Mi
        requests:
          cpu: 50m
          memory: 128Mi
      env:
        - name: SERVICE
          value: "shop-warren:15672"
        - name: LOGIN
          valueFrom:
            secretKeyRef:
              name: logins
              key: user
        - name: PASSWORD
          valueFrom:
            secretKeyRef:
              name: logins
              key: password
      command: [bash, -euo, pipefail, -c]
      args:
        - |
          encode='import os, urllib.parse as u; print(*[u.quote(os.environ[name], "") for name in ("LOGIN", "PASSWORD")], sep=":")'
          export WARREN_URL="http://$(python3 -c "$encode")@$SERVICE"
          warren queues declare helm-test
          warren publish helm-test "one message"
          warren get helm-test --ack | grep "one message"
          warren queues delete helm-test
---
# Source: warren/templates/scale.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: shop-warren-scale
  labels:
    app.kubernetes.io/component: scale
    app.kubernetes.io/instance: shop
    team: mq
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        app.kubernetes.io/component: scale
        app.kubernetes.io/instance: shop
        team: mq
      annotations:
        mesh: "false"
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 5672
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 5672
        runAsNonRoot: true
        runAsUser: 5672
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: scale
          image: "warren:1.4.0.dev0"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          # Any uid may enter it.
          workingDir: /
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 128Mi
          # All references are optional: Argo CD runs the hook before the first installation, too.
          env:
            - name: LOGIN
              valueFrom:
                secretKeyRef:
                  key: user
                  name: logins
                  optional: true
            - name: PASSWORD
              valueFrom:
                secretKeyRef:
                  key: password
                  name: logins
                  optional: true
            - name: INSTALLED_COUNT
              valueFrom:
                configMapKeyRef:
                  name: shop-warren-formation
                  key: replicaCount
                  optional: true
            - name: INSTALLED_REPLICAS
              valueFrom:
                configMapKeyRef:
                  name: shop-warren-formation
                  key: cluster.replicas
                  optional: true
          command:
            - python3
            - -c
            - |
              """The chart's hook: gives the cluster the members and replicas of the values, before the StatefulSet changes.
              
              It fails only where going on would do harm or drop a change. So an upgrade that keeps or adds pods can still mend a
              cluster that is down. It needs only the standard library, because it must run in whichever image the values name.
              """
              
              import argparse
              import http.client
              import json
              import os
              import re
              import sys
              from base64 import b64encode
              from typing import Any, NamedTuple
              from urllib.parse import quote
              
              TIMEOUT_S = 15
              Json = dict[str, Any]
              
              
              class Refused(Exception):
                  """The text is the reason, for the operator."""
              
              
              class Unavailable(Refused):
                  """The cluster cannot be asked."""
              
              
              class IsStandby(Exception):
                  """The pods have no cluster yet, so any of them may come and go."""
              
              
              class Node(NamedTuple):
                  scheme: str
                  address: str
                  secret: str
              
                  @property
                  def login(self) -> tuple[str, str]:
                      return os.environ.get("LOGIN", ""), os.environ.get("PASSWORD", "")
              
                  def request(self, method: str, path: str, body: Json | None = None) -> Json:
                      login = b64encode(":".join(self.login).encode()).decode()
                      headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
                      connect = http.client.HTTPSConnection if self.scheme == "https" else http.client.HTTPConnection
                      connection = connect(self.address, timeout=TIMEOUT_S)
                      try:
                          connection.request(method, f"/api/{path}", body and json.dumps(body), headers)
                          response = connection.getresponse()
                          status, text = response.status, response.read()
                      except (OSError, http.client.HTTPException) as error:
                          raise Unavailable(f"{self.address} does not answer: {error}") from None
                      finally:
                          connection.close()
                      if status in (401, 403):
                          advice = f"put an administrator's login into the Secret {self.secret}, which restarts no pod"
                          raise Unavailable(f"the cluster refuses the login of {self.login[0]!r}: {advice}")
                      if status == 400:
                          raise Refused(json.loads(text)["reason"])
                      if status == 503 and re.search(rb'"error": *"standby"', text):
                          raise IsStandby
                      if status >= 300:
                          raise Unavailable(f"{self.address} answers {status}: {text.decode(errors='replace')}")
                      return json.loads(text or "{}")
              
                  def wait_for_drain(self, names: list[str]) -> None:
                      """Become the command that shows the progress."""
                      user, password = (quote(part, safe="") for part in self.login)
                      url = f"{self.scheme}://{user}:{password}@{self.address}"
                      os.execvpe("warren", ["warren", "drain", *names], {**os.environ, "WARREN_URL": url})  # noqa: S606, S607
              
              
              def main(options: argparse.Namespace) -> None:
                  installed = int(os.environ.get("INSTALLED_COUNT", "0"))
                  if not installed:
                      print("no cluster is known here: nothing to prepare")
                      return
                  pods = [f"{options.stateful_set}-{number}" for number in range(options.count)]
                  is_required = options.count < installed or os.environ.get("INSTALLED_REPLICAS") != str(options.replicas)
                  try:
                      node, cluster = find_node(
                          [Node(options.scheme, options.address.format(pod), options.secret) for pod in pods]
                      )
                      # After a `kubectl scale`, more pods may run than the release has.
                      is_required |= any(member["is_up"] for member in surplus(cluster, pods))
                      draining = prepare(node, cluster, pods, options.replicas)
                  except IsStandby:
                      print("a standby has no members to prepare; its pods read cluster.replicas when they start")
                      return
                  except Refused as error:
                      if is_required:
                          sys.exit(f"cannot scale to {options.count} pods with {options.replicas} replicas: {error}")
                      print(f"going on, since no pod is taken away: {error}")
                      return
                  print(f"members: {', '.join(pods)}; replicas: {options.replicas}", flush=True)
                  if draining and is_required:
                      print("If Helm gives up first, the drain goes on: upgrade again, or cancel it with `helm rollback`.")
                      sys.stdout.flush()
                      node.wait_for_drain(draining)
              
              
              def find_node(nodes: list[Node]) -> tuple[Node, Json]:
                  """The first that knows the present state of the cluster."""
                  errors = []
                  for node in nodes:
                      try:
                          cluster = node.request("GET", "cluster")
                      except Unavailable as error:
                          errors.append(str(error))
                          continue
                      if cluster["is_current"]:
                          return node, cluster
                      errors.append(f"{cluster['node']} reaches no majority: start the pods that are missing")
                  raise Unavailable("; ".join(dict.fromkeys(errors)))
              
              
              def surplus(cluster: Json, pods: list[str]) -> list[Json]:
                  """The members that are other pods of this StatefulSet. Nodes that joined from elsewhere are not the chart's."""
                  ours = re.compile(re.escape(pods[0].removesuffix("0")) + "[0-9]+")
                  return [each for each in cluster["members"] if ours.fullmatch(each["name"]) and each["name"] not in pods]
              
              
              def prepare(node: Node, cluster: Json, pods: list[str], replicas: int) -> list[str]:
                  """Let the pods stay or join again, begin to drain the surplus, and return their names."""
                  leaving = [member["name"] for member in surplus(cluster, pods)]
                  others = [each["name"] for each in cluster["members"] if each["state"] != "leaving"]
                  staying = sorted({*pods, *others} - set(leaving))
                  if leaving and len(staying) < replicas:
                      raise Refused(
                          f"too few nodes would be left for the replicas: set cluster.replicas={len(staying)} too"
                      )
                  # Fewer replicas come first, because they make room for the drain.
                  if replicas < cluster["replicas"]:
                      node.request("PUT", "cluster/replicas", {"replicas": replicas})
                  try:
                      node.request("PUT", "cluster/members", {"names": staying})
                  except Refused:
                      node.request("PUT", "cluster/replicas", {"replicas": cluster["replicas"]})
                      raise
                  node.request("PUT", "cluster/replicas", {"replicas": replicas})
                  return leaving
              
              
              if __name__ == "__main__":
                  parser = argparse.ArgumentParser()
                  parser.add_argument("--stateful-set", required=True)
                  parser.add_argument("--address", required=True, help="of a pod's HTTP port, with {} for its name")
                  parser.add_argument("--scheme", choices=("http", "https"), default="http")
                  parser.add_argument("--count", type=int, required=True)
                  parser.add_argument("--replicas", type=int, required=True)
                  parser.add_argument("--secret", required=True, help="the name of the Secret with the login")
                  main(parser.parse_args())
            - --stateful-set=shop-warren
            - --address={}.shop-warren-nodes.sales.svc.cluster.local:15672
            - --scheme=http
            - --count=5
            - --replicas=5
            - --secret=logins
