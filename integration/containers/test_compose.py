"""deploy/compose/ as it is, brought up by compose, serves the example of README.md, and scales."""

import contextlib
import itertools
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import docker
import pika
import pytest
from docker.models.containers import Container

from integration.containers.engine import ROOT, compose_command, new_name
from integration.harness import claim_ports, wait_for
from integration.helpers.failover_scenario import Client, confirming, declare, drain, send
from integration.helpers.raw_stomp import stomp_over
from integration.mqtt.across import pass_messages
from tests.docs.manual import find_block

pytestmark = pytest.mark.timeout(1200)

DIRECTORY = ROOT / "deploy/compose"
PORTS = {"AMQP": 0, "HTTP": 1000, "MQTT": 2000, "WEB_MQTT": 3000, "STOMP": 4000, "WEB_STOMP": 4005}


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
        subprocess.run([*self._command, *arguments], env=self._environment, check=True, timeout=120)

    def scale(self, count: int) -> None:
        subprocess.run([self.place / "scale", str(count)], env=self._environment, check=True, timeout=300)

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
def project(
    engine: docker.DockerClient, image: str, tmp_path: Path, more_files: list[str]
) -> Iterator[Project]:
    """Three containers that are healthy."""
    lock, base = claim_ports(3)
    with lock:
        project = Project(engine, image, tmp_path / "compose", base, *more_files)
        try:
            project.run("up", "-d")
            assert wait_for(project.is_healthy, 60), [node.logs() for node in project.nodes().values()]
            yield project
        finally:
            project.run("down", "-v", "-t", "20")


def example(base: int) -> str:
    """The first Python program of README.md, on these ports instead of the usual ones."""
    program = find_block("README.md", "import pika")
    return re.sub(r"127\.0\.0\.1:567(\d)", lambda match: f"127.0.0.1:{base + int(match[1]) - 2}", program)


def test_serves_the_example_of_the_readme(project: Project) -> None:
    for _ in range(2):
        result = subprocess.run(
            [sys.executable, "-c", example(project.base)], capture_output=True, text=True, timeout=60
        )
        assert result.returncode == 0, result.stderr
        assert result.stdout == "b'two cups, one pot'\n"
        # The data is in the volumes: stopped as a whole and started in new containers, all go on.
        project.run("down")
        project.run("up", "-d")
        assert wait_for(project.is_healthy, 60)


@contextlib.contextmanager
def publishing(project: Project) -> Iterator[None]:
    """One client of n1 publishes to eight queues during the block. Its connection stays, and all is there in order."""
    sent: dict[str, list[str]] = {f"orders-{number}": [] for number in range(8)}
    has_ended = threading.Event()

    def publish() -> float:
        with project.connect(1) as connection:
            channel, gap_s = confirming(connection), 0.0
            for number, queue in enumerate(itertools.cycle(sent)):
                started = time.monotonic()
                send(channel, queue, str(number))
                gap_s = max(gap_s, time.monotonic() - started)
                sent[queue].append(str(number))
                if has_ended.wait(0.02):
                    break
        return gap_s

    for number, queue in enumerate(sent):
        with project.connect(1 + number % 3) as connection:
            declare(confirming(connection), queue)
    with ThreadPoolExecutor(1) as pool:
        publisher = pool.submit(publish)
        try:
            yield
        finally:
            has_ended.set()
    gap_s = publisher.result()
    with project.connect(2) as connection:
        assert {queue: drain(confirming(connection), queue) for queue in sent} == sent
    print(f"confirmed {sum(map(len, sent.values()))}, lost 0, longest wait for a confirm {gap_s:.2f} s")


@pytest.mark.parametrize("more_files", [["mqtt.yml", "stomp.yml"]], ids=["protocols"])
def test_scales_from_three_to_five_and_back(project: Project) -> None:
    """The script knows nothing of the further files, and leaves the founders as those made them."""

    def founders() -> list[str]:
        return [project.nodes()[name].attrs["State"]["StartedAt"] for name in ("n1", "n2", "n3")]

    before = founders()
    with publishing(project):
        project.scale(5)
        assert sorted(project.members()) == sorted(project.nodes()) == ["n1", "n2", "n3", "n4", "n5"]
        project.pass_mqtt_messages()
        project.log_in_over_stomp()
        project.scale(3)
        assert sorted(project.members()) == sorted(project.nodes()) == ["n1", "n2", "n3"]
    assert founders() == before


@pytest.mark.long
def test_added_nodes_outlive_their_containers_and_return_after_a_drain(project: Project) -> None:
    project.scale(5)
    members = project.members()
    project.run("down")
    project.run("up", "-d")
    assert wait_for(lambda: project.is_healthy(5), 60)
    assert project.members() == members
    project.run("up", "-d", "--scale", "extra=0")  # without a drain
    project.scale(5)
    assert project.members() == members
    with publishing(project):
        project.scale(4)
        project.scale(5)
    assert project.members() == members | {"n5": 6}
    project.nodes()["n4"].remove(force=True)  # Compose gives its successor the next number
    project.scale(5)
    assert sorted(project.members()) == sorted(project.nodes()) == ["n1", "n2", "n3", "n5", "n6"]


@pytest.mark.long
def test_scaling_waits_for_all_processes_of_a_node(project: Project) -> None:
    file = project.place / "docker-compose.yml"
    file.write_text(file.read_text().replace("# WARREN_PROCESSES", "WARREN_PROCESSES"))
    project.run("up", "-d")
    assert wait_for(project.is_healthy, 60)
    with publishing(project):
        project.scale(4)
        listed = json.loads(project.nodes()["n4"].exec_run(["warren", "nodes", "--json"]).output)
        assert [len(member["processes"]) for member in listed] == [2] * 4
        project.scale(3)


def test_monitoring_finds_its_files() -> None:
    """Compose reads the profile, and each file that it brings into a container is there."""
    command = [
        *compose_command(),
        "-f",
        str(DIRECTORY / "docker-compose.yml"),
        "--profile",
        "monitoring",
        "config",
    ]
    output = subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout
    files = re.findall(rf"{re.escape(str(ROOT / 'deploy'))}/[\w./-]+", output)
    assert len(files) == 5
    assert [file for file in files if not Path(file).is_file()] == []


@pytest.mark.long
def test_lost_volume_is_filled_by_the_others(project: Project, engine: docker.DockerClient) -> None:
    """Afterwards the node with the new volume makes a majority with one other."""
    with project.connect(1) as connection:
        channel = confirming(connection)
        declare(channel, "orders")
        send(channel, "orders", "one", "two")
    project.run("rm", "--stop", "--force", "n2")
    engine.volumes.get(f"{project.name}_n2").remove()
    project.run("up", "-d")
    assert wait_for(lambda: b"groups of this node have recovered" in project.nodes()["n2"].logs(), 60)
    project.nodes()["n1"].stop()
    with project.connect(2) as connection:
        assert drain(confirming(connection), "orders") == ["one", "two"]
