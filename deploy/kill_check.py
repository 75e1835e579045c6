"""Check that an installed Warren, or an image, carries confirmed messages through a `kill -9` of all three nodes.

    python deploy/kill_check.py /opt/warren/bin/warren
    python deploy/kill_check.py --image warren:dev

`make release` does this with each wheel, image and package. The nodes listen on the loopback address, outside the
checkout.
"""

import argparse
import contextlib
import os
import queue
import secrets
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator, Sequence

import pika

HOST = "127.0.0.1"
NODES = 3
LISTENERS = ("AMQP", "HTTP", "CLUSTER", "METRICS")
MESSAGES = 1_000
QUEUE = "kill-check"
WAIT_S_MAX = 180
"""Enough for an emulated processor."""


class Process:
    """A node that a command starts."""

    def __init__(self, command: Sequence[str], settings: dict[str, str]) -> None:
        self._command = [*command, "serve"]
        self._home = tempfile.TemporaryDirectory(prefix="warren-")
        self._variables = {"PATH": os.defpath, "WARREN_DATA": f"{self._home.name}/data", **settings}
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self._process = subprocess.Popen(self._command, cwd=self._home.name, env=self._variables)

    def has_ended(self) -> bool:
        return self._process is None or self._process.poll() is not None

    def kill(self) -> None:
        if self._process:
            self._process.kill()
            self._process.wait()

    def close(self) -> None:
        self.kill()
        self._home.cleanup()


class Container:
    """A node that an image starts by its own command, with the volume that it declares."""

    def __init__(self, image: str, settings: dict[str, str]) -> None:
        variables = [f"--env={name}={value}" for name, value in settings.items()]
        self._id = docker("create", "--pull=never", "--network=host", *variables, image)

    def start(self) -> None:
        docker("start", self._id)

    def has_ended(self) -> bool:
        return docker("inspect", "--format={{.State.Running}}", self._id) != "true"

    def kill(self) -> None:
        docker("kill", self._id)
        docker("wait", self._id)

    def close(self) -> None:
        print(docker("logs", self._id), file=sys.stderr)
        docker("rm", "--force", "--volumes", self._id)


def main() -> None:
    parser = argparse.ArgumentParser(description="Carry messages through a kill -9 of three nodes.")
    parser.add_argument("command", nargs="*", help="what runs `warren`, by its absolute path")
    parser.add_argument("--image", help="in place of a command")
    parser.add_argument("--port", type=int, default=9000, help="the first of twelve free ports (9000)")
    options = parser.parse_args()
    if bool(options.command) == bool(options.image):
        parser.error("give either a command or --image")
    ports = [
        {name: options.port + NODES * kind + number for kind, name in enumerate(LISTENERS)}
        for number in range(NODES)
    ]
    sent = [b"%d," % number * (number + 1) for number in range(MESSAGES)]
    with contextlib.ExitStack() as stack:
        nodes: list[Process | Container] = []
        for each in settings_of(ports):
            nodes.append(Container(options.image, each) if options.image else Process(options.command, each))
            stack.callback(nodes[-1].close)
        start(nodes, ports)
        publish(ports[0]["AMQP"], sent)
        for node in nodes:
            node.kill()
        start(nodes, ports)
        received = consume(ports[-1]["AMQP"])
    if received != sent:
        sys.exit(
            f"kill_check: the {len(received)} messages that came back are not the {len(sent)} confirmed ones"
        )
    print(
        f"kill_check: all {len(sent)} confirmed messages came back in order after a kill -9 of {NODES} nodes"
    )


def settings_of(ports: list[dict[str, int]]) -> Iterator[dict[str, str]]:
    shared = {
        "WARREN_PEERS": ",".join(f"n{number}={HOST}:{own['CLUSTER']}" for number, own in enumerate(ports, 1)),
        "WARREN_CLUSTER_SECRET": secrets.token_hex(),
    }
    for number, own in enumerate(ports, 1):
        addresses = {f"WARREN_{name}": f"{HOST}:{port}" for name, port in own.items()}
        yield {"WARREN_NAME": f"n{number}", **addresses, **shared}


def start(nodes: list[Process | Container], ports: list[dict[str, int]]) -> None:
    """Returns when all are ready."""
    for node in nodes:
        node.start()
    deadline = time.monotonic() + WAIT_S_MAX
    while not all(is_ready(own["HTTP"]) for own in ports):
        if any(node.has_ended() for node in nodes):
            sys.exit("kill_check: a node has ended; its log is above")
        if time.monotonic() > deadline:
            sys.exit(f"kill_check: the nodes are not ready after {WAIT_S_MAX} s; their logs are above")
        time.sleep(0.5)


def is_ready(port: int) -> bool:
    try:
        with urllib.request.urlopen(f"http://{HOST}:{port}/health/ready", timeout=5):
            return True
    except OSError:
        return False


def publish(port: int, bodies: list[bytes]) -> None:
    """Returns when all are confirmed."""
    answers: queue.SimpleQueue[object] = queue.SimpleQueue()
    with pika.Connection(pika.ConnectionParameters(HOST, port)) as connection:
        channel = connection.channel()
        channel.queue_declare(QUEUE, durable=True)
        channel.confirm_delivery(lambda frame: answers.put(frame.method))
        for body in bodies:
            channel.basic_publish("", QUEUE, body, pika.BasicProperties(delivery_mode=2))
            if not isinstance(answers.get(timeout=WAIT_S_MAX), pika.spec.Basic.Ack):
                sys.exit("kill_check: a message was refused")


def consume(port: int) -> list[bytes]:
    """All that the queue has."""
    bodies: queue.SimpleQueue[bytes] = queue.SimpleQueue()
    with pika.Connection(pika.ConnectionParameters(HOST, port)) as connection:
        channel = connection.channel()
        count = channel.queue_declare(QUEUE, durable=True).method.message_count
        channel.basic_consume(QUEUE, lambda *delivery: bodies.put(delivery[-1]), auto_ack=True)
        return [bodies.get(timeout=WAIT_S_MAX) for _ in range(count)]


def docker(*arguments: str) -> str:
    return subprocess.check_output(["docker", *arguments], text=True).strip()  # noqa: S607 - the user's docker


if __name__ == "__main__":
    main()
