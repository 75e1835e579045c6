"""A node whose disk stalls, or that is starved of processor time, holds up no client, and the alarms name the cause."""

import contextlib
import json
import signal
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.harness import ANSWER_S_MAX, HOST, READY_S_MAX, Cluster, claim_ports, wait_for
from integration.helpers import stalls
from integration.helpers.relayed_mode import not_relayed
from integration.kubernetes.clients import traffic
from integration.nothing_lost import connected
from integration.tools.dev import Dev

SILENCE_S_MAX = 15
"""The promise to clients: they get an answer or a close within this time."""
FAULT_S = 20
"""A fault lasts at least so long, so that its end cannot be what keeps the promise."""
WRONG_CAUSES = {"clock", "time", "partition", "no_majority", "cut_off"}
NODES = 5
MQTT_OFFSET = 10


@not_relayed("it freezes the disk of a leader")
def test_node_with_frozen_file_system_says_so_and_stands_aside(tmp_path: Path) -> None:
    """Its log is frozen too. The event loop must touch neither."""
    with stalls.own_disk(tmp_path / "n1") as disk, Cluster(tmp_path, settings={"shards": 3}) as cluster:
        sick, healthy = cluster["n1"], cluster["n2"]
        assert wait_for(lambda: "n1" in [each["leader"] for each in sick.status()["shards"]], READY_S_MAX)
        with connected(sick) as channel:
            channel.queue_declare("q", durable=True)
        with stalls.frozen(disk), connected(healthy) as channel:
            channel.confirm_delivery()
            channel.basic_publish("", "q", b"x")
            assert wait_for(lambda: not sick.status()["is_ready"], READY_S_MAX, every_s=0.5)
            assert "slow_disk" in [alarm["name"] for alarm in sick.status()["alarms"]]
            assert "peer_slow_disk" in [alarm["name"] for alarm in healthy.status()["alarms"]]
        cluster.wait_ready()
        assert "alarm slow_disk" in sick.log()
        assert cluster.counts("q", sick) == (1, 0)


def popen(*command: str, **options: int) -> subprocess.Popen[str]:
    return subprocess.Popen(command, text=True, **options)


class Five:
    """`warren dev --nodes 5`. The data directory and the log of n1 are on `disk`."""

    def __init__(self, dev: Dev, disk: Path) -> None:
        self.dev, self.disk = dev, disk

    def urls(self) -> list[str]:
        """A client that is closed tries the next node."""
        urls = []
        for scheme, first in (("amqp", self.dev.base), ("mqtt", self.dev.base + MQTT_OFFSET)):
            nodes = [f"{scheme}://guest:guest@{HOST}:{first + offset}/" for offset in range(NODES)]
            urls += [" ".join(nodes), *nodes]
        return urls

    def status(self, number: int) -> dict:
        url = f"http://{HOST}:{self.dev.base + 999 + number}/status?queues=0"
        with urllib.request.urlopen(url, timeout=ANSWER_S_MAX) as answer:
            return json.load(answer)

    def alarms(self, number: int) -> set[str]:
        return {alarm["name"] for alarm in self.status(number)["alarms"]}

    def log(self, number: int) -> str:
        return (self.dev.home / f"n{number}" / "warren.log").read_text()

    def wait_healthy(self) -> None:
        def is_healthy() -> bool:
            statuses = [self.status(number) for number in range(1, NODES + 1)]
            members = statuses[0]["members"]
            return all(each["leads"] == each["leads_wanted"] for each in members) and all(
                each["is_ready"] and not each["alarms"] and not each["moves"] for each in statuses
            )

        assert wait_for(is_healthy, 3 * READY_S_MAX, every_s=1), self.status(1)

    def watch(self, sick: int, cause: str) -> None:
        """Let the fault last, and see that all others name its cause. The sick node may be too slow to ask."""
        begun_s, others = time.monotonic(), [number for number in range(1, NODES + 1) if number != sick]
        seen: dict[int, set[str]] = {number: set() for number in others}
        named_s = 0.0
        while time.monotonic() < begun_s + (FAULT_S if named_s else READY_S_MAX):
            for number in others:
                seen[number] |= self.alarms(number)
            if not named_s and all(f"peer_{cause}" in seen[number] for number in others):
                named_s = time.monotonic() - begun_s
            time.sleep(1)
        print(f"\n{cause} of n{sick}: named everywhere after {named_s:.0f} s; {seen}")
        assert named_s


@pytest.fixture
def five(tmp_path: Path) -> Iterator[Five]:
    lock, base = claim_ports(MQTT_OFFSET + NODES)
    dev = Dev(tmp_path / "data", base)
    with lock, stalls.own_disk(tmp_path / "disk") as disk, contextlib.ExitStack() as stack:
        (disk / "n1").mkdir()
        dev.home.mkdir()
        (dev.home / "n1").symlink_to(disk / "n1")
        stack.callback(dev.end, signal.SIGTERM)
        dev.start("--nodes", str(NODES), "--mqtt-port", str(base + MQTT_OFFSET))
        yield Five(dev, disk)


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.parametrize("way", ["throttled", "frozen and stopped"])
def test_no_client_waits_for_a_stalled_disk_or_a_starved_node(five: Five, way: str) -> None:
    """On a machine that starves all nodes and clients, no node is the sick one, and the promise cannot hold."""
    first, second = five.dev.pid("n1"), five.dev.pid("n2")
    if way == "throttled":
        stall, hunger = stalls.throttled_disk(first, five.disk, 10), stalls.throttled_processor(second, 10)
    else:
        stall, hunger = stalls.frozen(five.disk), stalls.stopped_again_and_again(second, stop_s=3, run_s=0.1)
    five.wait_healthy()
    for sick, cause, fault in ((1, "slow_disk", stall), (2, "starved", hunger)):
        with traffic(popen, (sys.executable, "-m"), cause, five.urls()) as figures:
            with fault:
                five.watch(sick, cause)
            five.wait_healthy()
        assert f"alarm {cause}:" in five.log(sick)
        assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)
        assert figures.longest_wait_s <= SILENCE_S_MAX, figures.longest_wait
    for number in range(1, NODES + 1):
        log = five.log(number)
        assert [name for name in WRONG_CAUSES if f"alarm {name}:" in log] == [], log
