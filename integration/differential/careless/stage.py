"""Starts either broker with all its protocols, and plays the scenes of programs/scenes.py on it."""

import os
import select
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import override

import pytest

from bench.rabbitmq import Missing
from integration.differential import brokers
from integration.harness import HOST, Cluster, Node, temporary_directory
from integration.libraries.runner import PROTON, STOMP_PY, install_package
from integration.stream.clients import RSTREAM

PROGRAM = Path(__file__).with_name("programs") / "scenes.py"
OFFSETS = {"mqtt": brokers.MQTT_OFFSET, "stomp": brokers.STOMP_OFFSET, "stream": brokers.STREAM_OFFSET}
"""Of the other ports of a broker from that for AMQP."""
SCENE_S_MAX = 120.0
ENDED = "ended"


class SmallNode(Cluster):
    """One node of 512 MiB that serves all protocols."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory, 1, {"memory_bytes_max": "512MiB"}, is_relayed=False)

    @override
    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        super()._write(
            node, {**settings, **{name: f"{HOST}:{node.amqp + at}" for name, at in OFFSETS.items()}}
        )


@contextmanager
def warren() -> Iterator[int]:
    """Yields the port for AMQP."""
    with temporary_directory() as folder, SmallNode(folder) as cluster:
        yield cluster.nodes[0].amqp


@contextmanager
def rabbitmq() -> Iterator[int]:
    """Yields the port for AMQP. Skips the test if RabbitMQ is not on the PATH."""
    try:
        with brokers.rabbitmq([f"rabbitmq_{name}" for name in OFFSETS]) as (_, port):
            yield port
    except Missing as error:
        pytest.skip(str(error))


def play(amqp_port: int, scene_s_max: float = SCENE_S_MAX) -> dict[str, str]:
    """Returns what became of the careful application in each scene.

    The careless clients of a scene stay connected during the later ones. If the careful application did not end, they
    go at once, so that no other scene gets the blame.
    """
    environment = os.environ | {
        "PORTS": ",".join([str(amqp_port + at) for at in (0, *OFFSETS.values())]),
        "PYTHONPATH": os.pathsep.join([str(install_package(each)) for each in (PROTON, RSTREAM, STOMP_PY)]),
    }
    command, outcomes = [sys.executable, str(PROGRAM)], {}
    with ExitStack() as programs:
        for scene in subprocess.check_output(command, env=environment, text=True).split():
            started_s = time.monotonic()
            program = programs.enter_context(
                subprocess.Popen(
                    [*command, scene],
                    env=environment,
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    text=True,
                )
            )
            programs.callback(program.kill)
            has_spoken = select.select([program.stdout], [], [], scene_s_max)[0]
            outcomes[scene] = program.stdout.readline().strip() if has_spoken else "hangs"
            print(f"{scene:45} {time.monotonic() - started_s:5.1f} s  {outcomes[scene]}", flush=True)
            if outcomes[scene] != ENDED:
                program.kill()
    return outcomes
