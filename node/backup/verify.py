"""Proves that a backup can be restored: its files are intact, its state loads, and each message has its entry."""

from collections.abc import Set
from typing import NamedTuple

from cluster.types import METADATA_GROUP
from node.backup.errors import ArchivedFile, DamagedBackup
from node.backup.keys import Identities
from node.backup.machines import load_group, require_loadable
from node.backup.manifest import Manifest
from node.backup.parts import PartReader, live_entries
from node.backup.progress import ProgressReporter
from node.backup.targets.target import Target
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues.machine import QueueMachine


class BackupCounts(NamedTuple):
    """`messages` are ready, unacked, delayed or on their way to a dead letter exchange."""

    queues: int
    messages: int

    def __str__(self) -> str:
        messages = f"{self.messages:,} message{'s' * (self.messages != 1)}"
        return f"{messages} in {self.queues:,} queue{'s' * (self.queues != 1)}"


def verify(
    target: Target, manifest: Manifest, progress: ProgressReporter, identities: Identities
) -> BackupCounts:
    """Read every file of a backup. One group's state is in memory at a time. Raises DamagedBackup or BackupError."""
    require_loadable(manifest, identities)
    progress.begin("verifying", manifest.size_bytes)
    reader = PartReader(target, progress.advance, identities)
    queues: dict[int, int] = {}  # by uid, because two shards have a queue during its cutover
    ended = sum([_verify_group(reader, manifest, number, queues) for number in range(len(manifest.groups))])
    return BackupCounts(len(queues), sum(queues.values()) + ended)


def _verify_group(reader: PartReader, manifest: Manifest, number: int, queues: dict[int, int]) -> int:
    """Enters the messages of its queues into `queues`. Returns those of the queues that have ended."""
    machine = MetadataMachine(0) if number == METADATA_GROUP else QueueMachine(0)
    load_group(machine, reader, manifest, number)
    group = manifest.groups[number]
    while machine.is_counting:
        machine.count_more()
    live = machine.live()
    found = sum(entry.index in live for entry in live_entries(reader, group))
    if missing := len(live) - found - sum(index in live for index in group.lost):
        raise DamagedBackup(f"group {number} lacks {missing} of the log entries that hold its messages")
    if isinstance(machine, MetadataMachine):
        return 0
    sealed = [uid for uid in machine.stored_queues() if machine.is_sealed(uid) and uid not in queues]
    for uid in (*machine.queue_uids(), *sealed):
        queues[uid] = sum(machine.counts(uid)[:2] + machine.waiting(uid))
    return sum([sum(machine.waiting(uid)) for uid in machine.ended_uids()])


def verify_files(target: Target, manifest: Manifest, progress: ProgressReporter, intact: Set[str]) -> None:
    """Compare the files of a backup with their checksums, but for those named in `intact`.

    Raises DamagedBackup, or else ArchivedFile once all other files are compared.
    """
    parts = [part for part in manifest.parts() if part.name not in intact]
    progress.begin("verifying", sum(part.size_bytes for part in parts))
    reader = PartReader(target, progress.advance)
    archived = None
    for part in parts:
        try:
            reader.read(part)
        except ArchivedFile as error:
            archived = error
    if archived is not None:
        raise archived
