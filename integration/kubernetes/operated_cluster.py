"""A cluster under the objects of RabbitMQ's cluster operator. This class plays the operator."""

import contextlib
import json
from dataclasses import replace
from typing import Any

from integration.kubernetes import operator_objects
from integration.kubernetes.clients import Figures, traffic
from integration.kubernetes.deployment import Deployment, on_first_machine
from integration.kubernetes.operator_objects import NAME, REQUIRED_PLUGINS, STATEFUL_SET, Spec


class OperatedCluster(Deployment):
    service, stateful_set = NAME, STATEFUL_SET
    selector = log_selector = f"app.kubernetes.io/name={NAME}"
    spec = Spec()

    @property
    def login(self) -> str:
        return f"{operator_objects.USER}:{operator_objects.PASSWORD}"

    def apply(self, **changes: Any) -> None:
        """Change the fields of `Spec`, and write the objects."""
        self.spec = replace(self.spec, **changes)
        if self.spec.is_tls_only:
            self.http_url = "https://{}:15671"
        self._write_objects()

    def _write_objects(self) -> None:
        objects = {"apiVersion": "v1", "kind": "List", "items": operator_objects.objects_of(self.spec)}
        self.kubernetes.kubectl(self._scope, "apply", "--filename=-", stdin=json.dumps(objects))

    def reconcile(self) -> None:
        """Wait for the pods, and run the commands that the operator runs then."""
        self.wait_healthy()
        plugins = " ".join([*REQUIRED_PLUGINS, *self.spec.plugins])
        for number in range(self.spec.replicas):
            self.run(number, f"rabbitmq-plugins set --online {plugins}")
        self.run(0, "rabbitmqctl enable_feature_flag all && rabbitmq-queues rebalance all")

    def run(self, number: int, line: str) -> str:
        """Run a command in a pod."""
        return self.kubectl(
            "exec", f"{STATEFUL_SET}-{number}", "--container=rabbitmq", "--", "sh", "-c", line
        )

    def memberships(self) -> list[list[str]]:
        """The names of the members, as each pod knows them."""
        return [sorted(each["name"] for each in self.status(pod)["members"]) for pod in self.pods().values()]

    def traffic(self, scene: str) -> contextlib.AbstractContextManager[Figures]:
        """Run clients on the first machine while the block runs."""
        url = "amqps://{}@{}/?no_verify_ssl=1" if self.spec.is_tls_only else "amqp://{}@{}/"
        urls = [url.format(self.login, host) for host in self._hosts()]
        return traffic(self.kubernetes.sandbox.popen, on_first_machine(), scene, urls)
