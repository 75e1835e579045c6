"""deploy/compose/ as it is, brought up by compose, serves the example of README.md, and scales."""

import contextlib
import itertools
import json
import re
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import docker
import pytest

from integration.containers.compose_project import DIRECTORY, Project, more_files, new_project, project
from integration.containers.engine import ROOT, compose_command
from integration.harness import READY_S_MAX, wait_for
from integration.helpers.failover_scenario import confirming, declare, drain, send
from tests.docs.manual import find_block

__all__ = ["more_files", "new_project", "project"]  # fixtures

pytestmark = pytest.mark.timeout(1200)


def example(base: int) -> str:
    """The first Python program of README.md, on these ports instead of the usual ones."""
    program = find_block("README.md", "import pika")
    return re.sub(r"127\.0\.0\.1:567(\d)", lambda match: f"127.0.0.1:{base + int(match[1]) - 2}", program)


def test_serves_the_example_of_the_readme(project: Project) -> None:
    result = subprocess.run([sys.executable, "-c", example(project.base)], capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
    assert result.stdout == "b'two cups, one pot'\n"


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
    project.up(5)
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
def test_scaling_waits_for_all_processes_of_a_node(new_project: Project) -> None:
    project = new_project
    file = project.place / "docker-compose.yml"
    file.write_text(file.read_text().replace("# WARREN_PROCESSES", "WARREN_PROCESSES"))
    project.up()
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
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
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
    assert wait_for(
        lambda: b"groups of this node have recovered" in project.nodes()["n2"].logs(), READY_S_MAX, 0.5
    )
    project.nodes()["n1"].stop()
    with project.connect(2) as connection:
        assert drain(confirming(connection), "orders") == ["one", "two"]
