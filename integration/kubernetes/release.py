"""The chart, installed in a Kubernetes, and clients that use it."""

import base64
import contextlib
import functools
import json
import subprocess
import sys
from pathlib import Path

from integration.kubernetes import network
from integration.kubernetes.clients import Figures, traffic
from integration.kubernetes.cluster import IMAGE, Json, Kubernetes, is_ready
from tests.helm.tool import CHART

ROOT = Path(__file__).parents[2]
NAME = "shop"
FULL_NAME = "shop-warren"
PODS = tuple(f"{FULL_NAME}-{number}" for number in range(3))
SELECTOR = "--selector=app.kubernetes.io/name=warren"
AS_INSTALLER = "--kube-as-user=installer"
WITH_MQTT = "--set=mqtt.enabled=true,mqtt.webSocket=true"


class Release:
    """The chart, in a new namespace that enforces the Pod Security Standard `restricted`."""

    def __init__(self, kubernetes: Kubernetes, namespace: str) -> None:
        self.kubernetes = kubernetes
        self.namespace = namespace
        self._scope = f"--namespace={namespace}"
        kubernetes.kubectl("create", "namespace", namespace)
        kubernetes.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
        self.kubectl("create", "rolebinding", "installer", "--clusterrole=admin", "--user=installer")

    def helm(self, action: str, *arguments: str) -> str:
        """Run it as a user who administers this namespace and nothing else."""
        return self.kubernetes.sandbox.run("helm", action, NAME, *arguments, self._scope, AS_INSTALLER)

    def refusal(self, *arguments: str) -> str:
        """Run an upgrade that must fail, and return what Helm prints."""
        result = self.kubernetes.sandbox.attempt(
            "helm", "upgrade", NAME, CHART, "--reuse-values", *arguments, self._scope, AS_INSTALLER
        )
        assert result.returncode != 0, result.stdout
        return result.stdout + result.stderr

    def deploy(self, *arguments: str, chart: Path = CHART) -> str:
        """Install or upgrade it with the image of this tree, and return the notes."""
        tag = f"--set=image.tag={IMAGE.partition(':')[2]}"
        return self.helm("upgrade", str(chart), "--install", tag, *arguments)

    def kubectl(self, *arguments: str) -> str:
        return self.kubernetes.kubectl(self._scope, *arguments)

    def attempt(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run a kubectl that may fail."""
        return self.kubernetes.sandbox.attempt("kubectl", self._scope, *arguments)

    def get(self, *arguments: str) -> Json:
        return self.kubernetes.get(self._scope, *arguments)

    def pods(self) -> dict[str, Json]:
        return {pod["metadata"]["name"]: pod for pod in self.get("pods", SELECTOR)["items"]}

    def jobs(self, component: str) -> list[Json]:
        jobs = self.get("jobs")["items"]
        return [job for job in jobs if job["metadata"]["name"].startswith(f"{FULL_NAME}-{component}-")]

    def delete_pods(self, *names: str) -> None:
        """Wait until they are gone. kubectl's own wait can go on for ever, if a new pod takes the name at once."""

        def uids() -> set[str]:
            return {pod["metadata"]["uid"] for name, pod in self.pods().items() if name in names}

        deleted = uids()
        self.kubectl("delete", "pod", *names, "--wait=false")
        self.kubernetes.wait_until("the pods are gone", lambda: not deleted & uids())

    def ready(self) -> set[str]:
        """The pods that are ready, and are not being deleted."""
        pods = self.pods().items()
        return {name for name, pod in pods if is_ready(pod) and "deletionTimestamp" not in pod["metadata"]}

    def status(self, pod: Json) -> Json:
        """What /status of a pod says; empty if it does not answer."""
        curl = ("curl", "--silent", "--fail", "--max-time", "5", "--user", self.login)
        return json.loads(
            self.kubernetes.sandbox.attempt(*curl, f"http://{_host(pod)}:15672/status").stdout or "{}"
        )

    def warren(self, *arguments: str) -> str:
        """Run a command in the first pod."""
        return self.kubectl("exec", PODS[0], "--", "warren", *arguments)

    def members(self) -> dict[str, Json]:
        return {member["name"]: member for member in self.status(self.pods()[PODS[0]])["members"]}

    def wait_healthy(self) -> None:
        """Wait until all pods are ready and up to date, and each finds the cluster whole and at rest."""

        def is_healthy() -> bool:
            stateful_set = self.get("statefulset", FULL_NAME)
            state = stateful_set["status"]
            if state.get("observedGeneration") != stateful_set["metadata"]["generation"]:
                return False
            wanted = {f"{FULL_NAME}-{number}" for number in range(stateful_set["spec"]["replicas"])}
            if state.get("updatedReplicas") != len(wanted) or not self.ready() == wanted == set(self.pods()):
                return False
            return all(_is_whole(self.status(pod)) for pod in self.pods().values())

        self.kubernetes.wait_until("the cluster is healthy", is_healthy)

    def traffic(
        self, scene: str, options: str = "", *, has_mqtt: bool = False
    ) -> contextlib.AbstractContextManager[Figures]:
        """Run clients on the first machine while the block runs. `options`: the query of their AMQP URLs."""
        urls = [f"amqp://{self.login}@{host}/?{options}" for host in self._hosts()]
        urls += [f"mqtt://{self.login}@{host}" for host in self._hosts() if has_mqtt]
        return traffic(self.kubernetes.sandbox.popen, _client(), scene, urls)

    def pass_mqtt_messages(self) -> None:
        """Between clients of the Service and of each pod, over TCP and WebSocket."""
        ports = {"mqtt": 1883, "ws": 15675}
        urls = [
            f"{scheme}://{self.login}@{host}:{ports[scheme]}" for host in self._hosts() for scheme in ports
        ]
        self.kubernetes.sandbox.run(*_client(), "integration.mqtt.across", *urls)

    def describe(self) -> str:
        """What helps to understand a failure."""
        everything = f"--selector=app.kubernetes.io/instance={NAME}"
        logs = self.attempt(
            "logs", everything, "--all-containers", "--ignore-errors", "--prefix", "--tail=60"
        ).stdout
        events = self.attempt("get", "events", "--sort-by=.lastTimestamp").stdout.splitlines()[-25:]
        return "\n".join([self.attempt("get", "pods", "--output=wide").stdout, logs, *events])

    def _hosts(self) -> list[str]:
        return [f"{FULL_NAME}.{self.namespace}.svc.cluster.local", *map(_host, self.pods().values())]

    @functools.cached_property
    def login(self) -> str:
        data = self.get("secret", f"{FULL_NAME}-auth")["data"]
        return ":".join(base64.b64decode(data[key]).decode() for key in ("user", "password"))


def _client() -> tuple[str, ...]:
    """The command that runs a module on the first machine."""
    return *network.on("m1"), "env", f"--chdir={ROOT}", sys.executable, "-m"


def _host(pod: Json) -> str:
    return network.in_url(pod["status"]["podIP"])


def _is_whole(status: Json) -> bool:
    return (
        bool(status)
        and status["is_ready"]
        and all(member["is_up"] for member in status["members"])
        and not status["moves"]
        and all(shard["leader"] for shard in status["shards"])
        and not {alarm["name"] for alarm in status["alarms"]} & {"no_majority", "partition"}
    )
