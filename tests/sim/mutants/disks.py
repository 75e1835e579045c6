"""Planted bugs about disks that were lost, damaged, full or replaced by an older copy."""

from typing import Any

import pytest

from cluster.interfaces import RepairPending
from cluster.membership import bootstrap
from cluster.multiraft.open_turn import OpenTurn
from cluster.raft.catch_up_throttle import CatchUpThrottle
from cluster.raft.core import Raft
from cluster.raft.log import RaftLog
from cluster.raft.rpc import AppendReply
from cluster.repair.snapshot_receivers import SnapshotReceivers
from cluster.replication.origin import BATCH_HEADER
from cluster.types import EntryKind
from node.broker.effects import Slice
from node.session.channels.channel import ClientChannel
from tests.cluster.raft.mutants import Mutant
from tests.sim.cluster import SimCluster
from tests.sim.disk import Disk

Patch = pytest.MonkeyPatch


def older_disk_goes_unnoticed(patch: Patch) -> None:
    """Nobody compares the mark of a store with the one that its peers remember."""
    patch.setattr(SimCluster, "remembered", lambda cluster, sim: 0)


def empty_disk_is_taken_for_a_new_one(patch: Patch) -> None:
    """A node whose disk was lost votes as if it had never promised anything."""
    original = Disk.form

    def form(disk: Any, group: int, configuration: Any, *, recovering: bool = False, **more: Any) -> None:
        original(disk, group, configuration, **more)

    patch.setattr(Disk, "form", form)


def recovery_ends_with_a_batch_of_an_earlier_process(patch: Patch) -> None:
    """Any batch of the node's own stream ends the recovery, also one that was proposed before the disk was lost."""

    original = Raft.ready

    def ready(raft: Any) -> Any:
        found = original(raft)
        for entry in found.committed:
            if entry.kind == EntryKind.BATCH and BATCH_HEADER.unpack_from(entry.data)[0] == raft.id:
                raft.recovering = False
        return found

    patch.setattr(Raft, "ready", ready)


def damaged_message_is_passed_over(patch: Patch) -> None:
    """A consumer is taken to have got what could not be read."""
    original = ClientChannel.write

    def write(channel: Any, consumer: Any, piece: Slice) -> None:
        try:
            original(channel, consumer, piece)
        except RepairPending:
            if consumer.no_ack:
                channel.wire.unacked.skip(piece.count)
            else:
                channel.wire.unacked.record(consumer.id, piece.first_id, piece.count)

    patch.setattr(ClientChannel, "write", write)


def damaged_entry_is_not_applied(patch: Patch) -> None:
    """A replica goes on behind an entry that it cannot read."""
    original = RaftLog.take_committed

    def take_committed(log: Any, bytes_max: int) -> Any:
        entries = original(log, bytes_max)
        if not entries:
            log.applying_index += 1
        return entries

    patch.setattr(RaftLog, "take_committed", take_committed)


def former_member_bootstraps_again(patch: Patch) -> None:
    """A node with an empty store offers it for a bootstrap, whatever it has been."""
    patch.setattr(bootstrap, "advertised_store_id", lambda store, member_of: store)


def quarantined_store_goes_at_once(patch: Patch) -> None:
    """A node deletes its old store when it has found its cluster, and not when it has the data back."""
    patch.setattr(
        bootstrap,
        "may_delete_quarantined",
        lambda quarantined, found, recovering: quarantined == found.cluster,
    )


def full_disk_takes_any_snapshot(patch: Patch) -> None:
    """A member without space stores all that it has missed."""
    patch.setattr(SnapshotReceivers, "is_too_large", lambda transfers, group, receiver: False)


def full_disk_acknowledges_what_it_declines(patch: Patch) -> None:
    """A member without space acknowledges entries that it has not stored."""
    original = CatchUpThrottle.step

    def step(throttle: Any, message: Any) -> Any:
        if hasattr(message, "entries") and throttle.declines(message):
            return [AppendReply(message.target, message.source, message.term, message.entries[-1].index)]
        return original(throttle, message)

    patch.setattr(CatchUpThrottle, "step", step)


def late_write_counts_as_durable(patch: Patch) -> None:
    """A group goes on with the turn, although its own write has been overtaken."""
    patch.setattr(Disk, "late_turns", lambda disk: {})


def overtaken_work_is_forgotten(patch: Patch) -> None:
    """What waits for a late write is not looked at again."""
    original = OpenTurn.note_late

    def note_late(turn: OpenTurn, reached: int, late_turns: Any) -> None:
        turn.overtaken = []
        original(turn, reached, late_turns)

    patch.setattr(OpenTurn, "note_late", note_late)


MUTANTS: list[tuple[Mutant, int]] = [
    (empty_disk_is_taken_for_a_new_one, 5),
    (recovery_ends_with_a_batch_of_an_earlier_process, 11),
    (damaged_message_is_passed_over, 4),
    (damaged_entry_is_not_applied, 1),
    (former_member_bootstraps_again, 5),
    (quarantined_store_goes_at_once, 5),
    (full_disk_takes_any_snapshot, 80),
    (full_disk_acknowledges_what_it_declines, 14),
]
"""The mutants, each with a seed that once detected it."""
LATE_WRITE_MUTANTS = [(late_write_counts_as_durable, 1), (overtaken_work_is_forgotten, 1)]
OLDER_DISK_MUTANTS = [(older_disk_goes_unnoticed, 1)]
