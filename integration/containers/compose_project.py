"""The compose file as a project of its own, on free ports."""

import json
import os
import shutil
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import docker
import pika
import pytest
from docker.models.containers import Container

from integration.containers.engine import ROOT, compose_command, new_name
from integration.harness import READY_S_MAX, claim_ports, wait_for
from integration.helpers.failover_scenario import Client
from integration.helpers.raw_stomp import stomp_over
from integration.mqtt.across import pass_messages

DIRECTORY = ROOT / "deploy/compose"
PORTS = {"AMQP": 0, "HTTP": 1000, "MQTT": 2000, "WEB_MQTT": 3000, "STOMP": 4000, "WEB_STOMP": 4005}
COMMAND_S_MAX = 600


class Project:
    """deploy/compose/, with ports of its own and a name that nobody has."""

    def __init__(
        self, engine: docker.DockerClient, image: str, place: Path, base: int, *more_files: str
    ) -> None:
        self.name, self.base = new_name(), base
        self._engine = engine
        # The file .env names the project.
        settings = (DIRECTORY / ".env").read_text()
        assert settings.count("COMPOSE_PROJECT_NAME=warren\n") == 1
        shutil.copytree(DIRECTORY, place)
        (place / ".env").write_text(settings.replace("NAME=warren", f"NAME={self.name}"))
        self.place = place
        self._command = [
            *compose_command(),
            *(f"--file={place / name}" for name in ("docker-compose.yml", *more_files)),
        ]
        ports = {
            f"WARREN_PORT_{kind}_{i}": str(base + up + i - 1) for kind, up in PORTS.items() for i in (1, 2, 3)
        }
        self._environment = {**os.environ, **ports, "WARREN_IMAGE": image}

    def run(self, *arguments: str) -> None:
        subprocess.run([*self._command, *arguments], env=self._environment, check=True, timeout=COMMAND_S_MAX)

    def up(self, count: int = 3) -> None:
        """Start it, and wait until so many nodes are healthy."""
        self.run("up", "-d")
        is_up = wait_for(lambda: self.is_healthy(count), READY_S_MAX, every_s=0.5)
        assert is_up, [node.logs() for node in self.nodes().values()]

    def scale(self, count: int) -> None:
        subprocess.run(
            [self.place / "scale", str(count)], env=self._environment, check=True, timeout=COMMAND_S_MAX
        )

    def nodes(self) -> dict[str, Container]:
        """The containers that run, by the names of their nodes."""
        wanted = {"label": f"com.docker.compose.project={self.name}"}
        return {
            _node_name(container): container for container in self._engine.containers.list(filters=wanted)
        }

    def members(self) -> dict[str, int]:
        """The id of each member."""
        code, (output, errors) = self.nodes()["n1"].exec_run(["warren", "nodes", "--json"], demux=True)
        assert code == 0, errors
        return {member["name"]: member["id"] for member in json.loads(output)}

    def is_healthy(self, count: int = 3) -> bool:
        nodes = self.nodes().values()
        return len(nodes) == count and all(
            node.attrs["State"]["Health"]["Status"] == "healthy" for node in nodes
        )

    def connect(self, number: int) -> Client:
        return Client(pika.URLParameters(f"amqp://guest:guest@127.0.0.1:{self.base + number - 1}"))

    def pass_mqtt_messages(self) -> None:
        """Between clients of each founder, over TCP and WebSocket, without a login."""
        firsts = {"mqtt": self.base + PORTS["MQTT"], "ws": self.base + PORTS["WEB_MQTT"]}
        pass_messages(*(f"{scheme}://127.0.0.1:{firsts[scheme] + i}" for scheme in firsts for i in range(3)))

    def log_in_over_stomp(self) -> None:
        for kind in ("STOMP", "WEB_STOMP"):
            for offset in range(3):
                sock = socket.create_connection(("127.0.0.1", self.base + PORTS[kind] + offset))
                with stomp_over(sock, is_web=kind.startswith("WEB")) as client:
                    assert client.login() == "CONNECTED"


def _node_name(container: Container) -> str:
    service, number = (
        container.labels[f"com.docker.compose.{key}"] for key in ("service", "container-number")
    )
    return f"n{3 + int(number)}" if service == "extra" else service


@pytest.fixture
def more_files() -> list[str]:
    return []


@pytest.fixture
def new_project(
    engine: docker.DockerClient, image: str, tmp_path: Path, more_files: list[str]
) -> Iterator[Project]:
    """It is not started."""
    lock, base = claim_ports(3)
    with lock:
        project = Project(engine, image, tmp_path / "compose", base, *more_files)
        yield project
        project.run("down", "-v", "-t", "0")


@pytest.fixture
def project(new_project: Project) -> Project:
    """Three containers that are healthy."""
    new_project.up()
    return new_project
