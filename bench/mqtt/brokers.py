"""The MQTT brokers that are measured, and jobs of the load generator on them."""

import contextlib
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from bench import generator
from bench.clusters import READY_S_MAX, SCRATCH, ClusterError, Warren, children_of, cpu_s
from bench.generator import Figures, Settings
from bench.ports import PortBlock, is_listening
from bench.rabbitmq import RabbitMq
from node import __version__

MOSQUITTO = "Mosquitto"
RABBITMQ = "RabbitMQ"
REST_CORES = 0.25
REST_CHECK_S = 0.1
REST_S_MAX = 20.0


@dataclass(slots=True, frozen=True)
class Broker:
    """`pids`: all of its processes."""

    name: str
    version: str
    hosts: list[str]
    pids: list[int]

    def run(self, job: str, settings: Settings) -> Figures:
        return generator.run(job, self.hosts, generator.watching(self.pids) | settings)

    def wait_until_at_rest(self) -> None:
        """Cleaning up after a thousand clients takes a broker seconds, which must not fall into another's turn."""
        wait_until_at_rest(self.pids, len(self.hosts))


def wait_until_at_rest(pids: list[int], nodes: int) -> None:
    deadline = time.monotonic() + REST_S_MAX
    while time.monotonic() < deadline:
        before = sum(map(cpu_s, pids))
        time.sleep(REST_CHECK_S)
        if sum(map(cpu_s, pids)) - before < REST_CORES * REST_CHECK_S * nodes:
            return


@contextlib.contextmanager
def warren(nodes: int, checkout: Path | None = None) -> Iterator[Broker]:
    """With a `checkout`, it is the baseline."""
    with Warren(nodes, checkout=checkout, has_mqtt=True) as cluster:
        cluster.wait_until_settled()
        yield Broker(cluster.name, __version__, cluster.mqtt_hosts, _with_descendants(cluster.pids()))


@contextlib.contextmanager
def rabbitmq(nodes: int) -> Iterator[Broker]:
    """On several nodes, persistent sessions have quorum queues."""
    settings = ["mqtt.durable_queue_type = quorum"] if nodes > 1 else []
    ports = PortBlock()
    folder = SCRATCH / f"warren-bench-rabbitmq-{ports.base}"
    try:
        with RabbitMq(folder, nodes, ports.base + 10, settings=settings, has_mqtt=True) as cluster:
            yield Broker(RABBITMQ, cluster.version, cluster.mqtt_hosts, _with_descendants(cluster.pids()))
    finally:
        ports.release()


@contextlib.contextmanager
def mosquitto() -> Iterator[Broker]:
    """With its default settings, but open to any user, and with no limit at which it drops a client's messages."""
    program = shutil.which("mosquitto")
    if program is None:
        raise ClusterError("Mosquitto is not on PATH: on Debian, apt-get install mosquitto")
    usage = subprocess.run([program, "-h"], capture_output=True, text=True, check=False).stdout
    version = re.search(r"version (\S+)", usage)
    with contextlib.ExitStack() as stack:
        ports = PortBlock()
        stack.callback(ports.release)
        port = ports.base + 1
        settings = Path(stack.enter_context(tempfile.TemporaryDirectory())) / "mosquitto.conf"
        settings.write_text(
            f"listener {port} 127.0.0.1\nallow_anonymous true\nlog_type error\nmax_queued_messages 0\n"
        )
        process = stack.enter_context(subprocess.Popen([program, "-c", settings], start_new_session=True))
        stack.callback(process.kill)
        deadline = time.monotonic() + READY_S_MAX
        while not is_listening(port):
            if process.poll() is not None or time.monotonic() > deadline:
                raise ClusterError("Mosquitto did not start")
            time.sleep(0.01)
        yield Broker(MOSQUITTO, version[1] if version else "unknown", [f"127.0.0.1:{port}"], [process.pid])


def _with_descendants(pids: list[int]) -> list[int]:
    return [each for pid in pids for each in (pid, *_with_descendants(children_of(pid)))]
