"""Objects like those that RabbitMQ's cluster operator writes for a RabbitmqCluster, as far as a broker notices them."""

import hashlib
from dataclasses import dataclass

from integration.kubernetes.cluster import IMAGE, Json

NAME = "shop"
STATEFUL_SET, HEADLESS_SERVICE = f"{NAME}-server", f"{NAME}-nodes"
LABELS = {"app.kubernetes.io/name": NAME}
USER, PASSWORD = "default_user_test", "password-of-the-test"
REQUIRED_PLUGINS = ("rabbitmq_peer_discovery_k8s", "rabbitmq_prometheus", "rabbitmq_management")
GRACE_S = 604800
STOP_HOOK = (
    f"rabbitmq-upgrade await_online_quorum_plus_one -t {GRACE_S}"
    f" && (rabbitmq-upgrade await_online_synchronized_mirror -t {GRACE_S} || true)"
    f" && rabbitmq-upgrade drain -t {GRACE_S}"
)
SECURITY = {
    "runAsUser": 999, "runAsNonRoot": True, "readOnlyRootFilesystem": True, "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"},
}  # fmt: skip


@dataclass(slots=True, frozen=True)
class Spec:
    """What a RabbitmqCluster says. With `is_tls_only`, the Secret `tls` has the certificate."""

    replicas: int = 3
    image: str = IMAGE
    config: str = ""
    plugins: tuple[str, ...] = ()
    is_tls_only: bool = False

    @property
    def ports(self) -> dict[str, int]:
        return {"amqp": 5671, "http": 15671} if self.is_tls_only else {"amqp": 5672, "http": 15672}


def objects_of(spec: Spec) -> list[Json]:
    files = {
        "defaults.conf": _defaults(spec),
        "user.conf": _user_conf(spec),
        "login.conf": f"default_user = {USER}\ndefault_pass = {PASSWORD}\n",
        "enabled_plugins": f"[{','.join([*REQUIRED_PLUGINS, *spec.plugins])}].",
        "cookie": "cookie-of-the-test-0123456789abcd",
    }
    ports = [{"name": name, "port": port} for name, port in spec.ports.items()]
    headless = {"clusterIP": "None", "publishNotReadyAddresses": True, "ports": [{"port": 25672}]}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    # A change of the user's settings restarts the pods, and one of the size does not.
    annotations = {"settings": hashlib.sha256(files["user.conf"].encode()).hexdigest()}
    stateful_set = {
        "replicas": spec.replicas,
        "serviceName": HEADLESS_SERVICE,
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": LABELS},
        "template": {"metadata": {"labels": LABELS, "annotations": annotations}, "spec": _pod(spec)},
        "volumeClaimTemplates": [{"metadata": {"name": "persistence"}, "spec": claim}],
    }
    return [
        _object("v1", "ConfigMap", "files", data=files),
        _object("v1", "Service", NAME, spec={"selector": LABELS, "ports": ports}),
        _object("v1", "Service", HEADLESS_SERVICE, spec={"selector": LABELS, **headless}),
        _object("apps/v1", "StatefulSet", STATEFUL_SET, spec=stateful_set),
    ]


def _object(version: str, kind: str, name: str, **fields: Json) -> Json:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def _defaults(spec: Spec) -> str:
    return f"""
        cluster_name = {NAME}
        cluster_partition_handling = pause_minority
        cluster_formation.peer_discovery_backend = rabbit_peer_discovery_k8s
        cluster_formation.k8s.host = kubernetes.default
        cluster_formation.k8s.address_type = hostname
        cluster_formation.target_cluster_size_hint = {spec.replicas}
        disk_free_limit.absolute = 2GB
        auth_mechanisms.1 = PLAIN
        auth_mechanisms.2 = AMQPLAIN
    """


def _user_conf(spec: Spec) -> str:
    if not spec.is_tls_only:
        return spec.config
    lines = ["listeners.tcp = none", "listeners.ssl.default = 5671"]
    lines += ["management.ssl.port = 15671", "prometheus.ssl.port = 15691"]
    for prefix in ("ssl_options", "management.ssl", "prometheus.ssl"):
        lines.append(f"{prefix}.certfile = /etc/rabbitmq-tls/tls.crt")
        lines.append(f"{prefix}.keyfile = /etc/rabbitmq-tls/tls.key")
    return "\n".join([*lines, spec.config])


def _pod(spec: Spec) -> Json:
    """Only the claim outlives the pod. The cookie lies around it, in a volume that an init container fills."""
    shared = [
        {"name": "home", "mountPath": "/var/lib/rabbitmq/"},
        {"name": "persistence", "mountPath": "/var/lib/rabbitmq/mnesia/"},
        {"name": "plugins", "mountPath": "/operator"},
    ]
    cookie = "/var/lib/rabbitmq/.erlang.cookie"
    script = f"cp /files/cookie {cookie} && chmod 600 {cookie} && cp /files/enabled_plugins /operator"
    setup = {
        "name": "setup-container",
        "image": spec.image,
        "command": ["sh", "-c", script],
        "volumeMounts": [*shared, {"name": "files", "mountPath": "/files"}],
        "securityContext": SECURITY,
    }
    return {
        "terminationGracePeriodSeconds": GRACE_S,
        "securityContext": {"fsGroup": 0},
        "initContainers": [setup],
        "containers": [_broker(spec, shared)],
        "volumes": [
            {"name": "home", "emptyDir": {}},
            {"name": "plugins", "emptyDir": {}},
            {"name": "files", "configMap": {"name": "files"}},
            {"name": "tls", "secret": {"secretName": "tls", "optional": True}},
        ],
    }


def _broker(spec: Spec, shared: list[Json]) -> Json:
    """The probes are the operator's, but ask sooner."""
    files = [
        {"name": "files", "mountPath": f"/etc/rabbitmq/conf.d/{order}-{name}", "subPath": name}
        for order, name in ((10, "defaults.conf"), (11, "login.conf"), (90, "user.conf"))
    ]
    fields = {"MY_POD_NAME": "metadata.name", "MY_POD_NAMESPACE": "metadata.namespace"}
    suffix = ".$(K8S_SERVICE_NAME).$(MY_POD_NAMESPACE)"
    values = {
        "K8S_SERVICE_NAME": HEADLESS_SERVICE,
        "K8S_HOSTNAME_SUFFIX": suffix,
        "RABBITMQ_NODENAME": f"rabbit@$(MY_POD_NAME){suffix}",
        "RABBITMQ_USE_LONGNAME": "true",
        "RABBITMQ_ENABLED_PLUGINS_FILE": "/operator/enabled_plugins",
    }
    size_check = {
        "path": "/api/health/checks/reached-target-cluster-size",
        "port": spec.ports["http"],
        "scheme": "HTTPS" if spec.is_tls_only else "HTTP",
    }
    times = {"periodSeconds": 2, "timeoutSeconds": 5}
    return {
        "name": "rabbitmq",
        "image": spec.image,
        "env": [
            *(
                {"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}
                for name, path in fields.items()
            ),
            *({"name": name, "value": value} for name, value in values.items()),
        ],
        "volumeMounts": [*shared, *files, {"name": "tls", "mountPath": "/etc/rabbitmq-tls/"}],
        "startupProbe": {"httpGet": size_check, "failureThreshold": 150, **times},
        "readinessProbe": {"tcpSocket": {"port": spec.ports["amqp"]}, **times},
        "lifecycle": {"preStop": {"exec": {"command": ["/bin/bash", "-c", STOP_HOOK]}}},
        "securityContext": SECURITY,
    }
