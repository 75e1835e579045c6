"""The process that owns throw-away nodes: their ports, their data directories and their lifetimes.

Its argument is the number of nodes. When they are ready, it prints their addresses by name, as a line of JSON. It then
obeys lines on stdin, `kill NAME` and `start NAME`, and answers each with a line. An empty line, or the end of stdin,
makes it remove everything. So nothing stays behind even if pytest is killed.
"""

import json
import os
import secrets
import select
import signal
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from http.client import HTTPConnection

HOST = "127.0.0.1"
READY_S_MAX = 60.0
POLL_S = 0.02
QUIET = ("--log-level=warning", "--guest-warning=false")
NAMED_PORTS = ("http", "mqtt", "stomp", "web_stomp", "stream")
"""Settings whose ports are fields of `Broker`."""
SETTINGS = ("WARREN_", "RABBITMQ_")
"""Prefixes of the variables that a node reads."""


class Node:
    """It has its ports from the beginning, and keeps them while it is dead."""

    def __init__(self, name: str, data: str, stack: ExitStack) -> None:
        self.name = name
        self.ports = {
            setting: stack.enter_context(_reserve_port()).getsockname()[1]
            for setting in ("amqp", "cluster", *NAMED_PORTS)
        }
        self.flags = [f"--name={name}", f"--data={data}/{name}", *QUIET]
        self.flags += [f"--{setting.replace('_', '-')}={HOST}:{port}" for setting, port in self.ports.items()]
        self.process: subprocess.Popen[bytes] | None = None
        stack.callback(self.kill)

    @property
    def address(self) -> dict[str, object]:
        named = {f"{setting}_port": self.ports[setting] for setting in NAMED_PORTS}
        return {"host": HOST, "port": self.ports["amqp"], **named}

    def start(self, environment: dict[str, str]) -> None:
        if self.process is None or self.process.poll() is not None:
            self.process = subprocess.Popen(  # noqa: S603 - our own command
                [sys.executable, "-P", "-m", "node", "serve", *self.flags],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                env=environment,
                start_new_session=True,  # Linux may give each session equal processor time
            )

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def is_alive(self) -> bool:
        return self._get("/health/live") is not None

    def is_ready(self) -> bool:
        return self._get("/health/ready") is not None

    def is_full_member(self) -> bool:
        """Whether it is ready and has its votes, so that the cluster survives the loss of another node."""
        if not self.is_ready() or (body := self._get("/status?queues=0")) is None:
            return False
        status = json.loads(body)
        own = next(member for member in status["members"] if member["name"] == self.name)
        return own["votes"] >= own["votes_wanted"] and all(shard["leader"] for shard in status["shards"])

    def _get(self, path: str) -> bytes | None:
        try:
            with closing(HTTPConnection(HOST, self.ports["http"], timeout=READY_S_MAX)) as connection:
                connection.request("GET", path)
                response = connection.getresponse()
                return response.read() if response.status == 200 else None
        except OSError:
            return None


def main() -> None:
    """Run the nodes until pytest no longer needs them."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with ExitStack() as stack:
        data = stack.enter_context(tempfile.TemporaryDirectory(prefix="pytest-warren-"))
        nodes = [Node(f"n{number + 1}", data, stack) for number in range(int(sys.argv[1]))]
        environment = _environment(nodes)
        for node in nodes:
            node.start(environment)
        _wait_until_ready(nodes)
        _answer({node.name: node.address for node in nodes})
        while words := sys.stdin.readline().split():
            verb, name = words
            node = next(each for each in nodes if each.name == name)
            if verb == "kill":
                node.kill()
            else:
                node.start(environment)
                _wait_until_ready(nodes)
            _answer({})


def _environment(nodes: list[Node]) -> dict[str, str]:
    # The project may have settings for its real broker in the environment.
    environment = {name: value for name, value in os.environ.items() if not name.upper().startswith(SETTINGS)}
    if len(nodes) > 1:
        environment["WARREN_PEERS"] = ",".join(
            f"{node.name}={HOST}:{node.ports['cluster']}" for node in nodes
        )
        environment["WARREN_CLUSTER_SECRET"] = secrets.token_hex()
    return environment


def _answer(value: object) -> None:
    print(json.dumps(value), flush=True)  # noqa: T201


def _reserve_port() -> socket.socket:
    """Bind a free port without listening.

    Linux assigns it to no other socket, but the node can bind it too, as both set SO_REUSEADDR. So
    parallel runs cannot race for a port.
    """
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind((HOST, 0))
    return reservation


def _wait_until_ready(nodes: list[Node]) -> None:
    """Without a majority no node can get ready, so it is enough then that they answer."""
    running = [node for node in nodes if node.process is not None]
    if len(nodes) == 1:
        is_done = Node.is_ready
    elif 2 * len(running) > len(nodes):
        is_done = Node.is_full_member
    else:
        is_done = Node.is_alive
    deadline = time.monotonic() + READY_S_MAX
    while late := next((node for node in running if not is_done(node)), None):
        for node in running:
            if node.process is not None and node.process.poll() is not None:
                sys.exit(f"warren: node {node.name} ended with code {node.process.returncode}")
        if time.monotonic() > deadline:
            sys.exit(f"warren: node {late.name} is not ready after {READY_S_MAX:.0f} s")
        is_cancelled, _, _ = select.select([sys.stdin], [], [], POLL_S)
        if is_cancelled:
            sys.exit(1)


if __name__ == "__main__":
    main()
