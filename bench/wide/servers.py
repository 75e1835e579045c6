"""Nodes that are started singly, as by a service manager, so that limits hold from their first moment."""

import contextlib
import json
import secrets
import signal
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterable
from pathlib import Path

from bench.cgroups import cpu_limit, memory_limit
from bench.clusters import GUEST, NODES, ClusterError, Warren, cpu_s, private_bytes
from bench.wide.steps import STEP_S_MAX, wait_for
from node.net.tls.ca import CertificateAuthority

REST_CORES = 0.1
REST_CHECKS_MAX = 30


class Servers(Warren):
    """With AMQP, and with MQTT with and without TLS. A node reads `settings` at its start."""

    def __init__(
        self, checkout: Path | None = None, *, memory_bytes: int = 0, settings: dict[str, str] | None = None
    ) -> None:
        super().__init__(checkout=checkout)
        self.settings = dict(settings or {})
        self.mqtts_hosts = self.web_stomp_hosts  # these ports are free
        self._memory_bytes = memory_bytes
        self._cores = 0.0
        self.started: dict[int, subprocess.Popen[bytes]] = {}
        self._limits = [contextlib.ExitStack() for _ in self.nodes]

    def pid(self, node: int) -> int:
        return self.started[node].pid

    def pids(self) -> list[int]:
        return [process.pid for process in list(self.started.values())]

    def start(self) -> None:
        self.data.mkdir()
        certificate, key = CertificateAuthority(self.data / "certs").make("node", ("127.0.0.1",))
        self.settings |= {
            "cluster_secret": secrets.token_hex(),
            "tls_certificate_file": str(certificate),
            "tls_key_file": str(key),
            **({"memory_bytes_max": str(self._memory_bytes)} if self._memory_bytes else {}),
        }
        self.launch(self.nodes)
        self.wait_until_settled()

    def launch(self, nodes: Iterable[int]) -> float:
        """Start these nodes. Returns the seconds until all that were ever started are ready."""
        for node in nodes:
            self.spawn(node)
        return wait_for(
            "ready nodes", lambda: sum(map(self.is_ready, self.started)), len(self.started), pause_s=0.2
        )

    def spawn(self, node: int) -> None:
        file = self.data / f"n{node + 1}.toml"
        file.write_text(
            "".join([f"{name} = {json.dumps(value)}\n" for name, value in self._settings_of(node).items()])
        )
        with file.with_suffix(".log").open("ab") as log:
            command = [self._python, "-P", "-m", "node", "serve", "--config", str(file)]
            self.started[node] = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)
        if self._memory_bytes:
            self._limits[node].enter_context(memory_limit([self.pid(node)], self._memory_bytes))
        if self._cores:
            self._limits[node].enter_context(cpu_limit([[self.pid(node)]], self._cores))

    def _settings_of(self, node: int) -> dict[str, str]:
        addresses = [f"127.0.0.1:{port}" for port in self.cluster_ports]
        peers = ",".join(f"n{founder + 1}={addresses[founder]}" for founder in self.nodes)
        return self.settings | {
            "peers": peers,
            "name": f"n{node + 1}",
            "data": str(self.data / f"n{node + 1}"),
            "cluster": addresses[node],
            "http": self.http(node).removeprefix("http://"),
            "amqp": self.hosts[node],
            "mqtt": self.mqtt_hosts[node],
            "mqtts": self.mqtts_hosts[node],
        }

    def cap(self, cores: float) -> None:
        """Give each node only this share of a core from now on, also after a restart."""
        self._cores = cores
        for node in self.nodes:
            self._limits[node].enter_context(cpu_limit([[self.pid(node)]], cores))

    def end(self, nodes: Iterable[int], how: signal.Signals = signal.SIGKILL) -> None:
        ending = {node: self.started[node] for node in nodes}
        for process in ending.values():
            process.send_signal(how)
        for node, process in ending.items():
            process.wait(STEP_S_MAX)
            self._limits[node].close()

    def stop(self) -> None:
        self.end(self.started)

    def is_ready(self, node: int) -> bool:
        if (status := self.started[node].poll()) is not None:
            log = (self.data / f"n{node + 1}.log").read_text(errors="replace")
            raise ClusterError(f"node {node + 1} has ended with status {status}: {log.strip()[-300:]}")
        try:
            urllib.request.urlopen(f"{self.http(node)}/health/ready", timeout=STEP_S_MAX).close()
        except OSError:
            return False
        return True

    def request(self, path: str, document: object = None) -> bytes:
        """GET from the first node's API, or POST the document."""
        body = None if document is None else json.dumps(document).encode()
        headers = {"Authorization": GUEST, "Content-Type": "application/json"}
        request = urllib.request.Request(f"{self.http(0)}/api/{path}", body, headers)
        try:
            with urllib.request.urlopen(request, timeout=STEP_S_MAX) as answer:
                return bytes(answer.read())
        except urllib.error.HTTPError as error:
            raise ClusterError(f"/api/{path}: {error.code} {error.read(300)!r}") from error

    def memory_bytes(self) -> int:
        """Of the node that has most."""
        return max(map(private_bytes, self.pids()))

    def wait_until_at_rest(self) -> None:
        for _ in range(REST_CHECKS_MAX):
            before_s = sum(map(cpu_s, self.pids()))
            time.sleep(1)
            if sum(map(cpu_s, self.pids())) - before_s < REST_CORES * NODES:
                return
