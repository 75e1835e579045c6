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
automountServiceAccountToken: false
---
# Source: warren/templates/secrets-job.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shop-warren-secrets
  labels:
    app.kubernetes.io/component: secrets
    app.kubernetes.io/instance: shop
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
automountServiceAccountToken: false
---
# Source: warren/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shop-warren
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
# Source: warren/templates/secret.yaml
apiVersion: v1
kind: Secret
metadata:
  name: shop-warren-auth
  labels:
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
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
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/resource-policy: keep
data:
  cluster.name: shop
  cluster.replicas: "3"
  cluster.shards: "16"
  peers: shop-warren-0=shop-warren-0.shop-warren-nodes.sales.svc.cluster.local:7672,shop-warren-1=shop-warren-1.shop-warren-nodes.sales.svc.cluster.local:7672,shop-warren-2=shop-warren-2.shop-warren-nodes.sales.svc.cluster.local:7672
  replicaCount: "3"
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
    verbs: [get, delete]
---
# Source: warren/templates/secrets-job.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: shop-warren-secrets
  labels:
    app.kubernetes.io/component: secrets
    app.kubernetes.io/instance: shop
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
rules:
  # Kubernetes cannot limit `create` to names.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames:
      - shop-warren-cluster
    verbs: [patch]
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
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: shop-warren-zone
subjects:
  - kind: ServiceAccount
    name: shop-warren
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
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: shop-warren-rollout
subjects:
  - kind: ServiceAccount
    name: shop-warren-rollout
    namespace: sales
---
# Source: warren/templates/secrets-job.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: shop-warren-secrets
  labels:
    app.kubernetes.io/component: secrets
    app.kubernetes.io/instance: shop
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: shop-warren-secrets
subjects:
  - kind: ServiceAccount
    name: shop-warren-secrets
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
    helm.sh/chart: warren-1.4.0-dev.0
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: shop
    app.kubernetes.io/version: "1.4.0.dev0"
    app.kubernetes.io/managed-by: Helm
spec:
  serviceName: shop-warren-nodes
  replicas: 3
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
        helm.sh/chart: warren-1.4.0-dev.0
        app.kubernetes.io/name: warren
        app.kubernetes.io/instance: shop
        app.kubernetes.io/version: "1.4.0.dev0"
        app.kubernetes.io/managed-by: Helm
      annotations:
        kubectl.kubernetes.io/default-container: warren
        prometheus.io/path: /metrics
        prometheus.io/port: "15692"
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
              value: "shop"
            - name: WARREN_PEERS
              valueFrom:
                configMapKeyRef:
                  name: shop-warren-formation
                  key: peers
            - name: WARREN_CLUSTER_SECRET
              valueFrom:
                secretKeyRef:
                  name: shop-warren-cluster
                  key: secret
            - name: WARREN_SHARDS
              value: "16"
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
      volumes:
        - name: tmp
          emptyDir: {}
        - name: warren-pod
          emptyDir: {}
        - name: warren-api-access
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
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
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 8Gi
---
# Source: warren/templates/rollout.yaml
apiVersion: batch/v1
kind: Job
metadata:
  # Each change of the StatefulSet gets a new Job.
  name: shop-warren-rollout-2d8a5f62
  labels:
    app.kubernetes.io/component: rollout
    app.kubernetes.io/instance: shop
spec:
  template:
    metadata:
      labels:
        app.kubernetes.io/component: rollout
        app.kubernetes.io/instance: shop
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
            - "1"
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
# Source: warren/templates/secrets-job.yaml
apiVersion: batch/v1
kind: Job
metadata:
  # Kubernetes cannot change the pod of a Job, so another pod needs another name.
  name: shop-warren-secrets-a577a362
  labels:
    app.kubernetes.io/component: secrets
    app.kubernetes.io/instance: shop
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  template:
    metadata:
      labels:
        app.kubernetes.io/component: secrets
        app.kubernetes.io/instance: shop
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
      serviceAccountName: shop-warren-secrets
      containers:
        - name: secrets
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
              """Creates the chart's Secrets inside the cluster, and never changes the data of one that exists.
              
              make_secrets.py CREDENTIALS_DIRECTORY MOUNTS_DIRECTORY SECRET...
              
              Each SECRET is a manifest in JSON, in which an empty value stands for a random one. It needs only the standard library,
              because it must run in whichever image the values name.
              """
              
              import http.client
              import json
              import os
              import secrets
              import ssl
              import string
              import sys
              from pathlib import Path
              from typing import Any
              
              RANDOM_CHARACTERS = 43
              """256 bits. Letters and digits need no escape in a URL."""
              Json = dict[str, Any]
              
              
              def ensure(secret: Json, credentials: Path, mounts: Path) -> str:
                  """Returns what has happened. Raises OSError if the Secret is still missing."""
                  name = secret["metadata"]["name"]
                  values = {key: value or random_text() for key, value in secret["stringData"].items()}
                  try:
                      status = request(credentials, "POST", "", secret | {"stringData": values})
                      if status == 201:
                          return f"created the Secret {name}"
                      if status == 409:
                          # An earlier chart had it among its manifests, so Argo CD would prune it now.
                          patch = {"metadata": {"annotations": secret["metadata"]["annotations"]}}
                          request(credentials, "PATCH", f"/{name}", patch)
                          return f"the Secret {name} exists, and keeps its data"
                      problem = f"the API server answers {status}"
                  except (OSError, http.client.HTTPException) as error:
                      problem = str(error)
                  if all((mounts / name / key).exists() for key in values):
                      return f"the Secret {name} exists, and keeps its data"
                  raise OSError(
                      f"cannot create the Secret {name}: {problem}. Set rbac.create=true, or create it yourself "
                      f"with the keys {', '.join(values)}"
                  )
              
              
              def random_text() -> str:
                  return "".join(secrets.choice(string.ascii_letters + string.digits) for _ in range(RANDOM_CHARACTERS))
              
              
              def request(credentials: Path, method: str, path: str, body: Json) -> int:
                  namespace, token = ((credentials / name).read_text() for name in ("namespace", "token"))
                  connection = http.client.HTTPSConnection(
                      os.environ["KUBERNETES_SERVICE_HOST"],
                      int(os.environ["KUBERNETES_SERVICE_PORT"]),
                      timeout=15,
                      context=ssl.create_default_context(cafile=credentials / "ca.crt"),
                  )
                  kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
                  headers = {"Authorization": f"Bearer {token}", "Content-Type": kind}
                  try:
                      connection.request(method, f"/api/v1/namespaces/{namespace}/secrets{path}", json.dumps(body), headers)
                      return connection.getresponse().status
                  finally:
                      connection.close()
              
              
              if __name__ == "__main__":
                  has_failed = False
                  for manifest in sys.argv[3:]:
                      try:
                          print(ensure(json.loads(manifest), Path(sys.argv[1]), Path(sys.argv[2])))
                      except OSError as failure:
                          print(failure)
                          has_failed = True
                  sys.exit(has_failed)
            - /var/run/kubernetes
            - /secrets
            - "{\"apiVersion\":\"v1\",\"immutable\":true,\"kind\":\"Secret\",\"metadata\":{\"annotations\":{\"argocd.argoproj.io/compare-options\":\"IgnoreExtraneous\",\"argocd.argoproj.io/sync-options\":\"Prune=false\",\"meta.helm.sh/release-name\":\"shop\",\"meta.helm.sh/release-namespace\":\"sales\"},\"labels\":{\"app.kubernetes.io/managed-by\":\"Helm\",\"app.kubernetes.io/name\":\"warren\"},\"name\":\"shop-warren-cluster\"},\"stringData\":{\"secret\":\"\"}}"
          volumeMounts:
            - name: warren-api-access
              mountPath: /var/run/kubernetes
              readOnly: true
            - name: secret-0
              mountPath: /secrets/shop-warren-cluster
              readOnly: true
      volumes:
        - name: warren-api-access
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
        - name: secret-0
          secret: {secretName: shop-warren-cluster, optional: true}
---
# Source: warren/templates/tests/message.yaml
# For `helm test`: a message goes into the cluster and comes out again. The pod stays until the next test, for `--logs`.
apiVersion: v1
kind: Pod
metadata:
  name: shop-warren-test
  annotations:
    helm.sh/hook: test
  labels:
    app.kubernetes.io/component: test
    app.kubernetes.io/instance: shop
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
                  name: shop-warren-auth
                  optional: true
            - name: PASSWORD
              valueFrom:
                secretKeyRef:
                  key: password
                  name: shop-warren-auth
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
            - --count=3
            - --replicas=3
            - --secret=shop-warren-auth
