"""The pods of a cluster in a namespace of their own, whoever has made their objects."""

import json
import subprocess
import sys
from abc import ABC, abstractmethod
from pathlib import Path

from integration.kubernetes import network
from integration.kubernetes.cluster import Json, Kubernetes, is_ready

ROOT = Path(__file__).parents[2]


class Deployment(ABC):
    """Its namespace enforces the Pod Security Standard `restricted`.

    Attributes:
        selector: of the nodes' pods.
        log_selector: of all pods whose logs explain a failure.
        http_url: with {} for a pod's address.
    """

    service: str
    stateful_set: str
    selector: str
    log_selector: str
    http_url = "http://{}:15672"

    def __init__(self, kubernetes: Kubernetes, namespace: str) -> None:
        self.kubernetes = kubernetes
        self.namespace = namespace
        self._scope = f"--namespace={namespace}"
        kubernetes.kubectl("create", "namespace", namespace)
        kubernetes.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")

    @property
    @abstractmethod
    def login(self) -> str:
        """USER:PASSWORD of an administrator."""

    def kubectl(self, *arguments: str) -> str:
        return self.kubernetes.kubectl(self._scope, *arguments)

    def attempt(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run a kubectl that may fail."""
        return self.kubernetes.sandbox.attempt("kubectl", self._scope, *arguments)

    def get(self, kind: str, name: str = "", **query: str) -> Json:
        return self.kubernetes.get(kind, name, namespace=self.namespace, **query)

    def pods(self) -> dict[str, Json]:
        pods = self.get("pods", labelSelector=self.selector)["items"]
        return {pod["metadata"]["name"]: pod for pod in pods}

    def volume(self, claim: str) -> str:
        return self.get("persistentvolumeclaims", claim)["spec"]["volumeName"]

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
        curl = ("curl", "--silent", "--fail", "--insecure", "--max-time", "5", "--user", self.login)
        return json.loads(
            self.kubernetes.sandbox.attempt(*curl, f"{self.http_url.format(_host(pod))}/status").stdout
            or "{}"
        )

    def wait_healthy(self) -> None:
        """Wait until all pods are ready and up to date, and each finds the cluster whole and at rest."""

        def is_healthy() -> bool:
            stateful_set = self.get("statefulsets", self.stateful_set)
            state = stateful_set["status"]
            if state.get("observedGeneration") != stateful_set["metadata"]["generation"]:
                return False
            wanted = {f"{self.stateful_set}-{number}" for number in range(stateful_set["spec"]["replicas"])}
            if state.get("updatedReplicas") != len(wanted) or not self.ready() == wanted == set(self.pods()):
                return False
            return all(_is_whole(self.status(pod)) for pod in self.pods().values())

        self.kubernetes.wait_until("the cluster is healthy", is_healthy)

    def describe(self) -> str:
        """What helps to understand a failure."""
        options = "--all-containers", "--ignore-errors", "--prefix", "--tail=60"
        logs = self.attempt("logs", f"--selector={self.log_selector}", *options).stdout
        events = self.attempt("get", "events", "--sort-by=.lastTimestamp").stdout.splitlines()[-25:]
        return "\n".join([self.attempt("get", "pods", "--output=wide").stdout, logs, *events])

    def _hosts(self) -> list[str]:
        return [f"{self.service}.{self.namespace}.svc.cluster.local", *map(_host, self.pods().values())]


def on_first_machine() -> tuple[str, ...]:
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
