"""The process that owns a throw-away node: its ports, its data directory and its lifetime.

It prints the node's address as a line of JSON when the node is ready. A line on stdin, or the end of stdin, makes it
remove everything. So nothing stays behind even if pytest is killed.
"""

import json
import os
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


def main() -> None:
    """Run one node until pytest no longer needs it."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with ExitStack() as stack:
        ports = {
            name: stack.enter_context(_reserve_port()).getsockname()[1]
            for name in ("amqp", "cluster", *NAMED_PORTS)
        }
        data = stack.enter_context(tempfile.TemporaryDirectory(prefix="pytest-warren-"))
        flags = [f"--{name.replace('_', '-')}={HOST}:{port}" for name, port in ports.items()]
        node = subprocess.Popen(  # noqa: S603 - our own command
            [sys.executable, "-P", "-m", "node", "serve", f"--data={data}", *QUIET, *flags],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            # The project may have settings for its real broker in the environment.
            env={name: value for name, value in os.environ.items() if not name.upper().startswith(SETTINGS)},
        )
        stack.enter_context(node)
        stack.callback(node.kill)
        _wait_until_ready(node, ports["http"])
        address = {"host": HOST, "port": ports["amqp"]} | {
            f"{name}_port": ports[name] for name in NAMED_PORTS
        }
        print(json.dumps(address), flush=True)  # noqa: T201
        sys.stdin.readline()


def _reserve_port() -> socket.socket:
    """Bind a free port without listening.

    Linux assigns it to no other socket, but the node can bind it too, as both set SO_REUSEADDR. So
    parallel runs cannot race for a port.
    """
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind((HOST, 0))
    return reservation


def _wait_until_ready(node: subprocess.Popen[bytes], http_port: int) -> None:
    deadline = time.monotonic() + READY_S_MAX
    while not _is_ready(http_port):
        if node.poll() is not None:
            sys.exit(f"warren: the node ended with code {node.returncode}")
        if time.monotonic() > deadline:
            sys.exit(f"warren: the node is not ready after {READY_S_MAX:.0f} s")
        is_cancelled, _, _ = select.select([sys.stdin], [], [], POLL_S)
        if is_cancelled:
            sys.exit(1)


def _is_ready(http_port: int) -> bool:
    try:
        with closing(HTTPConnection(HOST, http_port, timeout=READY_S_MAX)) as connection:
            connection.request("GET", "/health/ready")
            return connection.getresponse().status == 200
    except OSError:
        return False


if __name__ == "__main__":
    main()
