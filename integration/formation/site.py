"""Nodes that start as the image starts them, each on a loopback address of its own and with its own view of DNS."""

import base64
import json
import shutil
import urllib.request
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Self

import pika

from integration import fork_server
from integration.clients.blocking import Client
from integration.harness import ANSWER_S_MAX, END_S_MAX, READY_S_MAX, claim_ports, wait_for
from node.storage.data_directory import stored_cluster_id

COOKIE = "THECOOKIEOFATESTWHICHISLONG"
LOGIN = "shop:two-cups"
DOMAIN = "nodes.test"
"""Its addresses are those of all nodes, as for a headless Service."""
DNS = f"cluster_formation.peer_discovery_backend = dns\ncluster_formation.dns.hostname = {DOMAIN}\n"
K8S = "cluster_formation.peer_discovery_backend = rabbit_peer_discovery_k8s\n"


def hint(size: int) -> str:
    return f"cluster_formation.target_cluster_size_hint = {size}\n"


def listing(containers: Iterable[Container]) -> str:
    return "".join(
        f"cluster_formation.classic_config.nodes.{number} = rabbit@{each.host}\n"
        for number, each in enumerate(containers)
    )


class Container:
    """`conf` has the lines on the cluster for the next start."""

    def __init__(self, home: Path, ordinal: int, port: int) -> None:
        self.name, self.ip, self.port = f"mq-{ordinal}", f"127.0.0.{11 + ordinal}", port
        self.host, self.home = f"{self.name}.{DOMAIN}", home / self.name
        self.url = f"http://{LOGIN}@{self.ip}:{port + 1000}"
        self.conf = ""
        self.variables = {"RABBITMQ_NODENAME": f"rabbit@{self.host}", "RABBITMQ_ERLANG_COOKIE": COOKIE}
        self.process: fork_server.Process | None = None
        self.home.mkdir(parents=True)

    def see(self, containers: Iterable[Container]) -> None:
        """From now on, DNS gives this node the addresses of these."""
        addresses = {each.host: [each.ip] for each in containers}
        addresses[DOMAIN] = [ip for (ip,) in addresses.values()]
        draft = self.home / "hosts.new"
        draft.write_text(json.dumps(addresses))
        draft.replace(self.home / "hosts")

    def start(self) -> None:
        user, password = LOGIN.split(":")
        (self.home / "rabbitmq.conf").write_text(
            f"default_user = {user}\ndefault_pass = {password}\n"
            f"listeners.tcp.default = {self.ip}:{self.port}\n"
            f"management.tcp.ip = {self.ip}\nmanagement.tcp.port = {self.port + 1000}\n"
            f"distribution.listener.interface = {self.ip}\n"
            f"distribution.listener.port_range.min = {self.port + 2000}\n{self.conf}"
        )
        variables = {
            "RABBITMQ_CONFIG_FILE": str(self.home / "rabbitmq.conf"), "WARREN_IN_IMAGE": "1", "WARREN_SHARDS": "1",
            "WARREN_DATA": str(self.home / "data"), "WARREN_METRICS": f"{self.ip}:{self.port + 3000}",
            "ADDRESSES_FILE": str(self.home / "addresses"), fork_server.HOSTS_VARIABLE: str(self.home / "hosts"),
        }  # fmt: skip
        with (self.home / "log").open("ab") as log:
            self.process = fork_server.start(["serve"], log, log, variables=variables | self.variables)

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait(END_S_MAX)
            self.process = None

    def wipe(self) -> None:
        self.kill()
        shutil.rmtree(self.home / "data", ignore_errors=True)

    @property
    def cluster_id(self) -> str:
        return stored_cluster_id(self.home / "data")

    def log(self) -> str:
        return (self.home / "log").read_text()

    def wait_logged(self, text: str) -> None:
        assert wait_for(lambda: text in self.log(), READY_S_MAX), self.log()

    def get(self, path: str) -> Any:
        """None if the node refuses, or does not answer."""
        login = {"Authorization": f"Basic {base64.b64encode(LOGIN.encode()).decode()}"}
        request = urllib.request.Request(f"http://{self.ip}:{self.port + 1000}{path}", headers=login)
        try:
            with urllib.request.urlopen(request, timeout=ANSWER_S_MAX) as answer:
                return json.load(answer) if "json" in answer.headers.get_content_type() else answer.read()
        except OSError:
            return None

    def connect(self) -> Client:
        return Client(pika.URLParameters(f"amqp://{LOGIN}@{self.ip}:{self.port}/%2F"))


class Site:
    """Use it as a context. At first, all names resolve."""

    def __init__(self, home: Path, size: int = 3) -> None:
        self._lock, port = claim_ports(1)
        self.containers = [Container(home, ordinal, port) for ordinal in range(size)]
        for each in self.containers:
            each.see(self.containers)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for each in self.containers:
            each.kill()
        self._lock.close()

    def start(self, conf: str) -> None:
        for each in self.containers:
            each.conf = conf
            each.start()

    def wait_ready(self) -> None:
        for each in self.containers:
            assert wait_for(lambda each=each: each.get("/health/ready"), READY_S_MAX), self.logs()

    def logs(self) -> str:
        return "\n".join(f"{each.name}:\n{each.log()[-3000:]}" for each in self.containers if each.process)
