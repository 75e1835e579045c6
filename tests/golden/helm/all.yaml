---
# Source: warren/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: warren
      app.kubernetes.io/instance: shop
  policyTypes: [Ingress]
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
      from:
        - namespaceSelector:
            matchLabels:
              team: shop
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: shop
              app.kubernetes.io/component: test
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
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: warren
      app.kubernetes.io/instance: shop
---
# Source: warren/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: broker
  labels:
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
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
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
data:
  cluster.name: orders
  cluster.replicas: "5"
  cluster.shards: "32"
  replicaCount: "5"
---
# Source: warren/templates/services.yaml
# Headless, for peer discovery: names of pods, also of those that are not ready, or a cluster that
# was stopped as a whole could never find itself again.
apiVersion: v1
kind: Service
metadata:
  name: shop-warren-nodes
  labels:
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
  ports:
    - name: cluster
      port: 7672
      targetPort: cluster
    - name: amqp
      port: 5672
      targetPort: amqp
    - name: http
      port: 15672
      targetPort: http
    - name: metrics
      port: 15692
      targetPort: metrics
    - name: amqps
      port: 5671
      targetPort: amqps
    - name: https
      port: 15671
      targetPort: https
---
# Source: warren/templates/services.yaml
# For clients: any node that is ready serves any queue.
apiVersion: v1
kind: Service
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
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
---
# Source: warren/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
    team: mq
spec:
  serviceName: shop-warren-nodes
  replicas: 5
  # All nodes start at once: the first one alone has no majority, and would wait for the others for ever.
  podManagementPolicy: Parallel
  # One node after the other, from the last to the first. Each must have been ready for 10 s before the next one stops,
  # so that it has caught up with what it missed.
  updateStrategy:
    type: RollingUpdate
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
        helm.sh/chart: warren-0.4.0-dev.0
        app.kubernetes.io/name: warren
        app.kubernetes.io/instance: shop
        app.kubernetes.io/version: "0.4.0.dev0"
        app.kubernetes.io/managed-by: Helm
        team: mq
      annotations:
        prometheus.io/path: /metrics
        prometheus.io/port: "15672"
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
      containers:
        - name: warren
          image: "warren:0.4.0.dev0"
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
              value: "shop-warren-0=shop-warren-0.shop-warren-nodes.sales.svc.cluster.local:7672,shop-warren-1=shop-warren-1.shop-warren-nodes.sales.svc.cluster.local:7672,shop-warren-2=shop-warren-2.shop-warren-nodes.sales.svc.cluster.local:7672,shop-warren-3=shop-warren-3.shop-warren-nodes.sales.svc.cluster.local:7672,shop-warren-4=shop-warren-4.shop-warren-nodes.sales.svc.cluster.local:7672"
            - name: WARREN_CLUSTER_SECRET
              valueFrom:
                secretKeyRef:
                  name: nodes
                  key: secret
            - name: WARREN_SHARDS
              value: "32"
            - name: WARREN_REPLICAS
              value: "5"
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
            - name: WARREN_AMQPS
              value: "0.0.0.0:5671"
            - name: WARREN_HTTPS
              value: "0.0.0.0:15671"
            - name: WARREN_TLS_CERTIFICATE_FILE
              value: /tls/tls.crt
            - name: WARREN_TLS_KEY_FILE
              value: /tls/tls.key
            - name: WARREN_TLS_AUTHORITY_FILE
              value: /tls/ca.crt
            - name: WARREN_CLUSTER_CERTIFICATE_FILE
              value: /tls/tls.crt
            - name: WARREN_CLUSTER_KEY_FILE
              value: /tls/tls.key
            - name: WARREN_CLUSTER_AUTHORITY_FILE
              value: /tls/ca.crt
            - name: WARREN_DEFINITIONS
              value: /definitions/shop.json
            - name: WARREN_HEARTBEAT_S
              value: "30"
            - name: WARREN_LOG_LEVEL
              value: "debug"
            - name: WARREN_OAUTH_KEYS_FILE
              value: "/oauth/keys.json"
            - name: WARREN_OAUTH_RESOURCE_SERVER_ID
              value: "shop"
            - name: WARREN_TLS_LOGIN_FROM
              value: "distinguished_name"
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
            failureThreshold: 150
            periodSeconds: 2
          # Liveness means that the process answers, whatever the other nodes do: a restart would not bring them back.
          livenessProbe:
            httpGet:
              path: /health/live
              port: http
            failureThreshold: 6
            periodSeconds: 10
            timeoutSeconds: 5
          # Clients are sent to nodes that are ready, and a rolling restart and the disruption budget count them. A node
          # without a majority is not ready.
          readinessProbe:
            httpGet:
              path: /health/ready
              port: http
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
# Source: warren/templates/routes.yaml
# The management page and the HTTP API. The page works at the root of a host only.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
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
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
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
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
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
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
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
        alarm!="time"}) > 0
      for: 1m
      labels:
        severity: critical
    - alert: WarrenNodeAway
      annotations:
        description: Start it. If a majority of the nodes is away, nothing can be published.
        summary: '{{ $labels.instance }} serves no clients'
      expr: up{job="shop-warren-nodes", namespace="sales"} == 0 or warren_ready{job="shop-warren-nodes",
        namespace="sales"} == 0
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
        namespace="sales"}[30m])) > 0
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
---
# Source: warren/templates/monitoring.yaml
# Prometheus scrapes every node, also one that is not ready.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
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
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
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
  labels:
    app.kubernetes.io/instance: shop
    app.kubernetes.io/component: test
  annotations:
    helm.sh/hook: test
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
      image: "warren:0.4.0.dev0"
      imagePullPolicy: IfNotPresent
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
      # Any uid may enter it.
      workingDir: /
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
          warren get helm-test --take | grep "one message"
          warren queues delete helm-test
