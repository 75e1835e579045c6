"""Golden logs: for each version a log of a shard and one of the metadata, and what the state is after each entry.

A program must come to the same state whenever it applies them, for the logs of old versions too: nodes do so when they
start after an upgrade. `python -m tests.broker.golden_log` makes those of the newest version, once.
"""

import random
import sys
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Any

from cluster.multiraft.host import Host, HostOptions
from cluster.replication import rollback, version
from cluster.replication.origin import BATCH_HEADER, ORIGIN_GONE_LAYOUT
from cluster.replication.outages import OUTAGE_LAYOUT
from cluster.replication.state_machine import ApplyContext
from cluster.types import (
    METADATA_GROUP,
    Configuration,
    Entry,
    EntryKind,
    GroupId,
    HardState,
    transient_group_of,
)
from node.broker.metadata.changes import ChangeKind, decode_commands
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues.commands import CommandKind
from node.broker.queues.commands.framing import frames
from node.broker.queues.machine import QueueMachine
from node.broker.version import NEWEST
from node.relay.frames import FrameCodec
from tests.broker.golden_commands import make_change, make_command
from tests.broker.golden_order import make_order_commands
from tests.broker.golden_replay import make_replay_commands
from tests.broker.golden_streams import make_stream_commands
from tests.broker.golden_transfers import make_transfer_commands
from tests.rosters import roster_of
from tests.sim.disk import Disk

FOLDER = Path(__file__).parents[1] / "golden/logs"
SHARD = GroupId(1)
GROUPS = {"topology": METADATA_GROUP, "shard": SHARD}
ENTRIES = 160
ATTEMPTS = 50
"""So many logs are drawn to find one that has all."""
UPGRADE_INDEX = 20
"""Index of the entry by which the group comes to the newest version."""
ROLLBACK_INDEX = 100
OUTAGE_INDEXES = (60, 130)
OUTAGE_MS = 70_000
START_MS = 1_700_000_000_000
NODES = (1, 2, 3)
LOCAL_KINDS = {CommandKind.ANSWER, CommandKind.ANNOUNCE}
"""These go to transient groups, which have no logs."""

Checksums = dict[int, int]
"""A checksum of the whole state by the index of the entry that led to it."""


def replay(group: GroupId, log: list[Entry]) -> Checksums:
    """Start a node whose disk holds this log, all of it committed and none of it applied."""
    disk = Disk()
    for gid in range(group + 1):
        disk.form(gid, Configuration(NODES))
    for image in (disk.images[group], disk.durable[group]):
        image.log, image.last = {entry.index: entry for entry in log}, len(log)
        image.hard_state = HardState(log[-1].term, 0, len(log))
    machine = QueueMachine(1) if group else MetadataMachine(1)
    checksums: Checksums = {}

    def watch(call: Callable[..., Any]) -> Callable[..., Any]:
        def watched(meta: ApplyContext, *rest: Any) -> Any:
            effects = yield from call(meta, *rest)
            rows = machine.checkpoint(full=True)
            checksums[meta.index] = zlib.crc32(repr(sorted(rows)).encode())
            return effects

        return watched

    for name in ("apply_in_steps", "origin_gone_in_steps"):
        setattr(machine, name, watch(getattr(machine, name)))
    machines: Any = {
        METADATA_GROUP: MetadataMachine(1),
        group: machine,
        transient_group_of(1): QueueMachine(1),
    }
    options = HostOptions(1, roster_of(len(NODES), group), boot=START_MS, version=NEWEST)
    host = Host(options, disk, machines, random.Random(1).randint, START_MS, frames=FrameCodec())
    while host.groups[group].applied < len(log):
        turn = host.flush(START_MS)
        disk.submit(turn.number, turn.writes)
        host.persisted(disk.sync())
    return checksums


def make(group: GroupId) -> list[Entry]:
    """A log in which every command that there is comes up, most of them often."""
    missing: set[Any] = set()
    for attempt in range(ATTEMPTS):
        log = _draw(group, random.Random(f"version {NEWEST} of group {group}, {attempt}"))
        missing = _missing(group, log)
        if not missing:
            return log
    raise SystemExit(f"golden_commands.py makes none of {', '.join(kind.name for kind in missing)}")


def _draw(group: GroupId, rng: random.Random) -> list[Entry]:
    log = [Entry(1, 1, EntryKind.NOOP, START_MS, b"")]
    streams = {node: [1, 1] for node in NODES}  # epoch, next seq
    while len(log) < ENTRIES:
        index, ts, node = len(log) + 1, log[-1].ts + rng.choice((0, 1, 40, 900)), rng.choice(NODES)
        epoch, seq = streams[node]
        if index == UPGRADE_INDEX:
            kind, data = EntryKind.VERSION, version.encode(NEWEST)
        elif index == ROLLBACK_INDEX:
            kind, data = EntryKind.BATCH, BATCH_HEADER.pack(rollback.ORIGIN, rollback.DATA_LOSS_FLAG, 1)
        elif group and index in OUTAGE_INDEXES:
            kind, data, ts = EntryKind.OUTAGE, OUTAGE_LAYOUT.pack(ts), ts + OUTAGE_MS
        elif rng.random() < 0.02 and seq > 1:
            kind, data = EntryKind.ORIGIN_GONE, ORIGIN_GONE_LAYOUT.pack(node, epoch)
            streams[node] = [epoch + 1, 1]
        else:
            count = rng.choice((2, 4))
            commands = [b"".join(make_command(rng, ts) if group else make_change(rng)) for _ in range(count)]
            if group and index > UPGRADE_INDEX and rng.random() < 0.12:
                commands += make_stream_commands(rng, ts, index)
            if group and (index == UPGRADE_INDEX - 1 or rng.random() < 0.06):
                offset = BATCH_HEADER.size + sum(map(len, commands))
                commands += make_order_commands(rng, ts, index, offset, is_upgraded=index > UPGRADE_INDEX)
            if group and index > UPGRADE_INDEX and rng.random() < 0.08:
                commands += make_replay_commands(rng, ts)
            if group and index > UPGRADE_INDEX and rng.random() < 0.04:
                offset = BATCH_HEADER.size + sum(map(len, commands))
                commands += make_transfer_commands(rng, ts, index, offset)
            kind, data = EntryKind.BATCH, BATCH_HEADER.pack(node, epoch, seq) + b"".join(commands)
            streams[node][1] += 1
        log.append(Entry(index, 1, kind, ts, data))
    return log


def _missing(group: GroupId, log: list[Entry]) -> set[Any]:
    kinds: set[int] = set()
    for entry in log:
        if entry.kind == EntryKind.BATCH:
            commands = (
                frames(entry.data, BATCH_HEADER.size)
                if group
                else decode_commands(entry.data, BATCH_HEADER.size)
            )
            kinds.update(command[0] for command in commands)
    return set(CommandKind) - LOCAL_KINDS - kinds if group else set(ChangeKind) - kinds


def write(file: Path, log: list[Entry], checksums: Checksums) -> None:
    """A line for each entry: kind, time, data, and the checksum of the state after it, or 0."""
    lines = [
        f"{entry.kind} {entry.ts} {entry.data.hex() or '-'} {checksums.get(entry.index, 0)}" for entry in log
    ]
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("\n".join(lines) + "\n")


def read(file: Path) -> tuple[list[Entry], Checksums]:
    """What `write` wrote."""
    log, checksums = [], {}
    for index, line in enumerate(file.read_text().splitlines(), 1):
        kind, ts, data, checksum = line.split()
        log.append(Entry(index, 1, int(kind), int(ts), bytes.fromhex(data.strip("-"))))
        if int(checksum):
            checksums[index] = int(checksum)
    return log, checksums


def main() -> int:
    """Make the logs of the newest version, unless they are there."""
    for name, group in GROUPS.items():
        file = FOLDER / f"{NEWEST}-{name}.txt"
        if file.exists():
            print(
                f"{file} is there. It stays as it is, unless no release has version {NEWEST} yet: then delete it first."
            )
            return 1
        log = make(group)
        write(file, log, replay(group, log))
        print(f"made {file}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
