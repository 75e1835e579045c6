---
# Source: warren/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
# Source: warren/templates/cluster-secret.yaml
# The shared secret with which nodes authenticate each other.
apiVersion: v1
kind: Secret
metadata:
  name: shop-warren-cluster
  labels:
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
type: Opaque
# Nodes with different secrets refuse each other: a second one is an error of the upgrade, and not of the cluster.
immutable: true
data:
  secret: MADE-BY-CHANCE
---
# Source: warren/templates/secret.yaml
apiVersion: v1
kind: Secret
metadata:
  name: shop-warren-auth
  labels:
    helm.sh/chart: warren-0.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "0.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
  # Without it, a new installation would make a password that the data on the old volumes does not know.
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  user: d2FycmVu
  password: c2VjcmV0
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
  annotations:
    helm.sh/resource-policy: keep
data:
  cluster.name: shop
  cluster.replicas: "1"
  cluster.shards: "16"
  replicaCount: "1"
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
spec:
  type: ClusterIP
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
spec:
  serviceName: shop-warren-nodes
  replicas: 1
  # All nodes start at once: the first one alone has no majority, and would wait for the others for ever.
  podManagementPolicy: Parallel
  # One node after the other, from the last to the first. Each must have been ready for 10 s before the next one stops,
  # so that it has caught up with what it missed.
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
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
      annotations:
        prometheus.io/path: /metrics
        prometheus.io/port: "15672"
        prometheus.io/scrape: "true"
    spec:
      serviceAccountName: shop-warren
      automountServiceAccountToken: false
      # Variables like WARREN_PORT, which Kubernetes makes of services, are no settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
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
              value: "shop"
            - name: WARREN_PEERS
              value: "shop-warren-0=shop-warren-0.shop-warren-nodes.sales.svc.cluster.local:7672"
            - name: WARREN_CLUSTER_SECRET
              valueFrom:
                secretKeyRef:
                  name: shop-warren-cluster
                  key: secret
            - name: WARREN_SHARDS
              value: "16"
            - name: WARREN_REPLICAS
              value: "1"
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
                  name: shop-warren-auth
                  key: user
            - name: WARREN_DEFAULT_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: shop-warren-auth
                  key: password
          ports:
            - name: amqp
              containerPort: 5672
            - name: http
              containerPort: 15672
            - name: metrics
              containerPort: 15692
            - name: cluster
              containerPort: 7672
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
      volumes:
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: warren
          app.kubernetes.io/instance: shop
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 8Gi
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
              name: shop-warren-auth
              key: user
        - name: PASSWORD
          valueFrom:
            secretKeyRef:
              name: shop-warren-auth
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
