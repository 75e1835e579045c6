"""The chart, installed in a Kubernetes, and clients that use it."""

import base64
import contextlib
import functools
from pathlib import Path

from integration.kubernetes.clients import Figures, traffic
from integration.kubernetes.cluster import IMAGE, Json, Kubernetes
from integration.kubernetes.deployment import Deployment, on_first_machine
from tests.helm.tool import CHART

NAME = "shop"
FULL_NAME = "shop-warren"
PODS = tuple(f"{FULL_NAME}-{number}" for number in range(3))
SELECTOR = "app.kubernetes.io/name=warren"
AS_INSTALLER = "--kube-as-user=installer"
WITH_MQTT = "--set=mqtt.enabled=true,mqtt.webSocket=true"


class Release(Deployment):
    """The chart, in a new namespace."""

    service = stateful_set = FULL_NAME
    selector = SELECTOR
    log_selector = f"app.kubernetes.io/instance={NAME}"

    def __init__(self, kubernetes: Kubernetes, namespace: str) -> None:
        super().__init__(kubernetes, namespace)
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

    def jobs(self, component: str) -> list[Json]:
        jobs = self.get("jobs")["items"]
        return [job for job in jobs if job["metadata"]["name"].startswith(f"{FULL_NAME}-{component}-")]

    def warren(self, *arguments: str) -> str:
        """Run a command in the first pod."""
        return self.kubectl("exec", PODS[0], "--", "warren", *arguments)

    def members(self) -> dict[str, Json]:
        return {member["name"]: member for member in self.status(self.pods()[PODS[0]])["members"]}

    def traffic(
        self, scene: str, options: str = "", *, has_mqtt: bool = False
    ) -> contextlib.AbstractContextManager[Figures]:
        """Run clients on the first machine while the block runs. `options`: the query of their AMQP URLs."""
        urls = [f"amqp://{self.login}@{host}/?{options}" for host in self._hosts()]
        urls += [f"mqtt://{self.login}@{host}" for host in self._hosts() if has_mqtt]
        return traffic(self.kubernetes.sandbox.popen, on_first_machine(), scene, urls)

    def pass_mqtt_messages(self) -> None:
        """Between clients of the Service and of each pod, over TCP and WebSocket."""
        ports = {"mqtt": 1883, "ws": 15675}
        urls = [
            f"{scheme}://{self.login}@{host}:{ports[scheme]}" for host in self._hosts() for scheme in ports
        ]
        self.kubernetes.sandbox.run(*on_first_machine(), "integration.mqtt.across", *urls)

    @functools.cached_property
    def login(self) -> str:
        data = self.get("secrets", f"{FULL_NAME}-auth")["data"]
        return ":".join(base64.b64decode(data[key]).decode() for key in ("user", "password"))
