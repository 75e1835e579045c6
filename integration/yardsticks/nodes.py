"""A cluster of Warren with one real node on each host of a network."""

import base64
import json
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Self

from integration import harness
from integration.kubernetes.network import on
from integration.yardsticks.command import ROOT, SetupError
from integration.yardsticks.network import Network

PORTS = {"amqp": 5672, "http": 15672, "mqtt": 1883, "stomp": 61613, "stream": 5552, "cluster": 7672}
"""The same on each host. The user guest, with the password guest, may log in at all of them."""


class Node(harness.Node):
    """The harness's node, with its `kill`, `stop`, `pause`, `resume` and `api`, in the namespace of its name."""

    def start(self) -> None:
        """Start the process; does not wait."""
        self.paused = False
        with (self.home / "warren.log").open("ab") as log:
            self.process = subprocess.Popen(
                [*on(self.name), sys.executable, *self.program, "serve", "--config", self.file],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=ROOT,
            )  # fmt: skip

    def status(self, timeout_s: float = harness.ANSWER_S_MAX) -> dict[str, Any]:
        """The node's /status, for which a client on another host must log in."""
        login = base64.b64encode(b"guest:guest").decode()
        request = urllib.request.Request(
            f"http://{self.host}:{self.http}/status",
            headers={"Prefer": "handling=lenient", "Authorization": f"Basic {login}"},
        )
        with urllib.request.urlopen(request, timeout=timeout_s) as answer:
            status: dict[str, Any] = json.load(answer)
        return status

    def is_ready(self) -> bool:
        """Whether it serves, and knows a leader of every group."""
        try:
            status = self.status(harness.POLL_S)
        except OSError:
            return False
        return status["is_ready"] and all(shard["leader"] for shard in status["shards"])


class Nodes:
    """The nodes serve when it is entered, and are killed when it is left."""

    def __init__(
        self,
        network: Network,
        directory: Path,
        settings: Mapping[str, object] | None = None,
        planted: str | None = None,
    ) -> None:
        """Write the nodes' files.

        Args:
            network: has a host for each node.
            directory: for data, files and logs.
            settings: more lines for every node's file.
            planted: MODULE:FUNCTION, which plants a bug in each node (planting.py).
        """
        program = ("-m", "integration.yardsticks.planting", planted) if planted else harness.PROGRAM
        ports = PORTS["amqp"], PORTS["http"], PORTS["cluster"]
        self._nodes = {
            name: Node(name, *ports, directory / name, program, host=address)
            for name, address in network.addresses.items()
        }
        peers = ",".join(f"{node.name}={node.host}:{node.cluster}" for node in self)
        for node in self:
            lines = {
                "name": node.name,
                "host": node.name,
                "data": str(node.home / "data"),
                **{listener: f"{node.host}:{port}" for listener, port in PORTS.items()},
                "peers": peers,
                "cluster_secret": harness.SECRET,
                "loopback_users": [],
                **(settings or {}),
            }
            node.home.mkdir(parents=True)
            # JSON writes texts, numbers and lists as TOML does.
            node.file.write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in lines.items()))

    def __iter__(self) -> Iterator[Node]:
        return iter(self._nodes.values())

    def __getitem__(self, name: str) -> Node:
        return self._nodes[name]

    def __enter__(self) -> Self:
        try:
            for node in self:
                node.start()
            self.wait_ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_exception: object) -> None:
        for node in self:
            if node.is_running:
                node.kill()

    def wait_ready(self) -> None:
        """Wait until all nodes are ready. Raises SetupError."""
        deadline = time.monotonic() + harness.READY_S_MAX
        for node in self:
            while not node.is_ready():
                if troubles := self.troubles():
                    raise SetupError(troubles[0])
                if time.monotonic() > deadline:
                    raise SetupError(
                        f"{node.name} is not ready in {harness.READY_S_MAX:.0f} s:\n{node.log()[-2000:]}"
                    )
                time.sleep(0.2)

    def troubles(self) -> list[str]:
        """A text for each node that has ended without `kill` or `stop`, or that has logged a bug."""
        found = []
        for node in self:
            if node.process is not None and not node.is_running:
                found.append(node.last_words())
            elif bug := harness.BUG.search(log := node.log()):
                found.append(f"{node.name} has met a bug:\n{log[: bug.end()][-4000:]}")
        return found
