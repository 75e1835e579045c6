"""A standby's round with N and with 10 N of one thing: the work of a step, the bytes, and the memory of both sides.

The primary is a simulated node, and the copy is on disk. `pytest -s` prints the figures.
"""

import sys
import tracemalloc
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import pytest

from cluster.backup import export
from cluster.backup.export import Pause
from cluster.backup.manager import BackupManager
from cluster.backup.stream import End, encode
from cluster.replication import cut_changes
from cluster.standby.follower import Follower
from node.broker.queues.state import refcounts
from node.broker.version import NEWEST
from node.storage import bulk_load, standby_copy
from node.storage.standby_copy import DiskCopy
from tests.counting import counted
from tests.multiplying.work import SLACK, SLACK_LINES
from tests.multiplying.work_table import BLOCKS, NONE, Growth
from tests.node.parts import backups_of, groups_of, replica_at
from tests.protocols.mqtt import client as mqtt
from tests.sim.cluster import SimMqttClient
from tests.sim.steps import client_of, declare, publish, started, step, wait
from tests.sweeps import sweep

FEW = 30
BODY = bytes(500)
BUDGET_BYTES = 2_048
SLACK_BYTES = 32 << 10
"""Of memory: less than 120 bytes for each further thing, and so less than its rows or its body."""


@pytest.fixture(autouse=True)
def _small_budgets(monkeypatch: pytest.MonkeyPatch) -> None:
    """So that N is above each of them."""
    for module, name, value in (
        (export, "RECORD_BYTES_MAX", BUDGET_BYTES),
        (export, "STEP_INDEXES_MAX", 16),
        (refcounts, "PACK_ENTRIES_MIN", 16),
        (refcounts, "PAGE_SHIFT", 4),
        (refcounts, "_SLOT_MASK", 15),
        (bulk_load, "TRANSACTION_BYTES_MAX", BUDGET_BYTES),
        (standby_copy, "STAGED_BYTES_MAX", BUDGET_BYTES),
    ):
        monkeypatch.setattr(module, name, value)


class Primary:
    """One node with one shard, and with the queue `q` and the stream `s`."""

    def __init__(self) -> None:
        self.cluster = started(1, 1)
        self.core, self.client = self.cluster.cores[1], client_of(self.cluster, 1)
        declare(self.cluster, self.client, "q", durable=True)
        declare(self.cluster, self.client, "s", {"x-queue-type": "stream"}, durable=True)

    def checkpoint(self) -> None:
        """What has changed since the last one is the work of a checkpoint, whoever causes it."""
        wait(self.cluster, 500)
        for group in groups_of(self.core).values():
            group.compactor.request_checkpoint()
        wait(self.cluster, 100)

    def add_message(self, queue: str) -> None:
        self.client.amqp.publish(1, "", queue, BODY)
        step(self.cluster, self.client, 8)

    def add_queue(self, number: int, kind: str) -> None:
        self.client.amqp.declare(1, f"q{number}", {"x-queue-type": kind}, durable=True)
        self.add_message(f"q{number}")

    def add_session(self, number: int, *, is_retained: bool) -> None:
        """It leaves a session with a subscription, or a retained message."""
        client = SimMqttClient(self.cluster, 1)
        expiry = () if is_retained else [("session_expiry", 3_600)]
        client.send(
            mqtt.connect(f"c{number}", clean=False, user="guest", password="guest", properties=expiry)
        )
        topic = f"t/{number}"
        client.send(
            mqtt.publish(topic, BODY, qos=1, retain=True) if is_retained else mqtt.subscribe(1, (topic, 1))
        )
        while len(client.packets) < 2:
            assert client.is_open
            wait(self.cluster, 5)
        client.drop()


class Kind(NamedTuple):
    """`whole`: how the worst step of a round may grow if that sends all rows."""

    add: Callable[[Primary, int], None]
    whole: Growth


KINDS = {
    "messages": Kind(lambda primary, _: primary.add_message("q"), BLOCKS),
    "messages of a stream": Kind(lambda primary, _: primary.add_message("s"), BLOCKS),
    "queues": Kind(partial(Primary.add_queue, kind="quorum"), Growth.SCAN),
    "streams": Kind(partial(Primary.add_queue, kind="stream"), Growth.SCAN),
    "MQTT sessions": Kind(partial(Primary.add_session, is_retained=False), Growth.SCAN),
    "retained messages": Kind(partial(Primary.add_session, is_retained=True), NONE),
}


class Cost(NamedTuple):
    """Of a round: the lines of the primary's worst step and of all its steps, and the peaks of memory."""

    worst_lines: int
    all_lines: int
    size_bytes: int
    primary_bytes: int
    standby_bytes: int


@contextmanager
def peak(into: list[int]) -> Iterator[None]:
    tracemalloc.start()
    try:
        yield
        into.append(tracemalloc.get_traced_memory()[1])
    finally:
        tracemalloc.stop()


def stream_round(primary: Primary, follower: Follower, path: Path, meter: Callable[[], Any]) -> None:
    """`meter` measures each step, but not the compression of its record, whose memory would hide all other.

    The simulated disk sorts all rows for each page, so they are paged beforehand.
    """
    manager, disk, collect = (
        backups_of(primary.core),
        primary.cluster.world.nodes[1].disk,
        BackupManager.collect,
    )
    pages = {gid: _pages(list(disk.rows(gid))) for gid in disk.groups()}

    def metered(own: BackupManager) -> None:
        with meter():
            collect(own)

    backup = manager.begin_round(cluster_id="c", cluster_name="c", request=follower.begin())
    with (
        mock.patch.object(BackupManager, "collect", metered),
        mock.patch.object(disk, "rows_after", lambda gid, key, _: pages[gid].get(key, [])),
        path.open("wb", buffering=0) as file,
    ):
        record: Any = Pause.WAIT
        while record is not None:
            if record is Pause.WAIT:
                primary.cluster.world.wake(primary.cluster.world.nodes[1])
                wait(primary.cluster, 50)
            with meter():
                record = manager.read(backup)
            file.write(b"" if isinstance(record, Pause) else encode(record or End()))
    manager.end(backup)


def _pages(rows: list[tuple[bytes, bytes]]) -> dict[bytes, list[tuple[bytes, bytes]]]:
    """By the key before."""
    pages = list(export.paginate(rows))
    return dict(zip([b"", *[page[-1][0] for page in pages]], pages, strict=False))


def cost_of_round(primary: Primary, follower: Follower, path: Path) -> Cost:
    """The primary sends it twice, since counting lines takes memory. A peak is that of one step, above what is kept."""
    lines: list[int] = []
    kept, primary_peak, standby_peak = [0], [0], list[int]()

    @contextmanager
    def count() -> Iterator[None]:
        with counted() as work:
            yield
        lines.append(work.lines)

    @contextmanager
    def weigh() -> Iterator[None]:
        tracemalloc.reset_peak()
        before = tracemalloc.get_traced_memory()[0]
        yield
        after, most = tracemalloc.get_traced_memory()
        primary_peak[0] = max(primary_peak[0], kept[0] + most - before)
        kept[0] += after - before

    with peak([]):
        stream_round(primary, follower, path, weigh)
    stream_round(primary, follower, path, count)
    with peak(standby_peak), path.open("rb", buffering=0) as file:
        outcome = None
        for chunk in iter(partial(file.read, BUDGET_BYTES), b""):
            outcome = follower.feed(chunk)
    assert outcome is not None
    return Cost(max(lines), sum(lines), outcome.size_bytes, primary_peak[0], standby_peak[0])


def costs(primary: Primary, data: Path) -> dict[str, Cost]:
    data.mkdir()
    primary.checkpoint()
    with closing(DiskCopy(data, cluster="c", node="n", map_bytes=1 << 30)) as copy:
        follower = Follower(copy, NEWEST)
        found = {"first": cost_of_round(primary, follower, data / "round")}
        assert publish(primary.cluster, primary.client, "q") == [True]
        found["one change"] = cost_of_round(primary, follower, data / "round")
        primary.checkpoint()
        found["after a restart"] = cost_of_round(primary, Follower(copy, NEWEST), data / "round")
    return found


@pytest.mark.parametrize("name", sweep(list(KINDS), sample=["messages"]))
def test_a_round_with_ten_times_the_state_stays_within_its_bounds(name: str, tmp_path: Path) -> None:
    kind, primary, found = KINDS[name], Primary(), []
    for numbers in (range(FEW), range(FEW, 10 * FEW)):
        for number in numbers:
            kind.add(primary, number)
        found.append(costs(primary, tmp_path / str(numbers.stop)))
    few, many = found
    print(f"\n{name}", *[f"\n  {when}: {tuple(few[when])} to {tuple(many[when])}" for when in few])
    assert many["first"].size_bytes > 4 * few["first"].size_bytes, "the things exist"
    for when, before in few.items():
        growth = NONE if when == "one change" else kind.whole
        assert many[when].worst_lines <= SLACK * before.worst_lines + SLACK_LINES + growth * 9 * FEW, when
        assert many[when].primary_bytes <= before.primary_bytes + SLACK_BYTES, when
        assert many[when].standby_bytes <= before.standby_bytes + SLACK_BYTES, when
    before, after = few["one change"], many["one change"]
    assert after.size_bytes <= SLACK * before.size_bytes + BUDGET_BYTES
    assert after.all_lines <= SLACK * before.all_lines + SLACK_LINES + BLOCKS * 9 * FEW


def test_an_absent_standby_costs_no_more_memory_than_the_bound_of_a_cut(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cut_changes, "CHANGED_BYTES_MAX", 16 << 10)
    primary, sizes = Primary(), []
    with closing(DiskCopy(tmp_path, cluster="c", node="n", map_bytes=1 << 30)) as copy:
        primary.checkpoint()
        stream_round(primary, Follower(copy, NEWEST), tmp_path / "round", counted)
    shard = replica_at(primary.core, 1).compactor
    for number in range(10 * FEW):
        primary.add_queue(number, "quorum")
        shard.request_checkpoint()
        if not shard.cut_changes:
            break
        (changes,) = shard.cut_changes.values()
        sizes.append(
            sum(map(sys.getsizeof, [changes.rows, changes.dead, *changes.rows, *changes.rows.values()]))
        )
    assert not shard.cut_changes
    assert cut_changes.CHANGED_BYTES_MAX // 2 < max(sizes) <= cut_changes.CHANGED_BYTES_MAX
