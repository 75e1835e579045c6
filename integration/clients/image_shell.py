"""A shell with the commands and variables of the image, without a container."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.harness import HOST, claim_ports

DOCKER = Path(__file__).parents[2] / "deploy/docker"
AS_GUEST = b"\x10\x1a\x00\x04MQTT\x04\xc2\x00\x00\x00\x00\x00\x05guest\x00\x05guest"
ACCEPTED = b"\x20\x02\x00\x00"
"""An MQTT client's CONNECT, and the CONNACK that lets it in."""


class Shell:
    """A shell with the variables and commands of the image."""

    def __init__(self, home: Path, port: int) -> None:
        self.home = home
        for name in ("rabbitmqadmin", "rabbitmq-plugins", "rabbitmq-queues", "rabbitmq-upgrade"):
            (home / name).symlink_to(DOCKER / "bin/rabbitmqctl")
        self.variables = {
            "PATH": f"{home}:{DOCKER}/bin:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "HOME": str(home), "ASK_FILE": str(DOCKER / "ask.sh"), "ADDRESSES_FILE": str(home / "addresses"),
            "RABBITMQ_LOG_BASE": str(home), "RABBITMQ_ENABLED_PLUGINS_FILE": str(home / "plugins"),
            "WARREN_IN_IMAGE": "1", "WARREN_DATA": str(home / "data"), "WARREN_URL": f"http://{HOST}:{port + 1000}",
            "WARREN_AMQP": f"{HOST}:{port}", "WARREN_HTTP": f"{HOST}:{port + 1000}",
            "WARREN_CLUSTER": f"{HOST}:{port + 2000}", "WARREN_METRICS": f"{HOST}:{port + 3000}",
        }  # fmt: skip

    def run(self, line: str) -> str:
        """The output, and the exit code unless it is 0."""
        done = subprocess.run(
            ["bash", "-c", line], cwd=self.home, env=self.variables, text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )  # fmt: skip
        return done.stdout + (f"[{done.returncode}]\n" if done.returncode else "")


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    lock, port = claim_ports(1)
    with lock:
        made = Shell(tmp_path, port)
        yield made
        made.run("rabbitmqctl stop")
