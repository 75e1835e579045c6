"""Removes what is left of ended queues once their outboxes are sent.

In this order: the outbox in the queue's group, the tombstone in the metadata, and the numbers that targets remember.

If a deletion never reaches the metadata, the queue is created again, and goes on with its outbox and its numbers.
"""

from collections.abc import Iterable, Mapping
from itertools import islice
from typing import NamedTuple

from cluster.multiraft.directory import GroupDirectory
from cluster.timeouts import SESSION_GRACE_MS
from cluster.types import METADATA_GROUP, transient_owner_of
from node.broker.metadata import changes
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues import commands
from node.broker.queues.commands.special_ids import AUDIT_UIDS
from node.broker.queues.machine import QueueMachine

TOMBSTONES_MAX = 8192
"""Tombstones of a group that one pass removes: more queues than a group can delete in that time."""
COMMANDS_MAX = 1024
"""Outboxes of a group that one pass drops, and sources that it examines."""
SOURCE_LINGER_MS = 6 * SESSION_GRACE_MS
"""A deposed leader may have dead letters under way until its epoch ends. Their targets remember them for so long."""


class _Barrier(NamedTuple):
    """A position in the command pipeline, and the revision of the metadata when that was submitted."""

    epoch: int
    submitted: int
    revision: int


class EndedQueues:
    """Acts for the groups that this node leads.

    Invariant: a tombstone goes only when the local replica has applied a command that was submitted after the deletion.
    A replica that lags has no outbox either.
    """

    def __init__(
        self, directory: GroupDirectory, metadata: MetadataMachine, queues: Mapping[int, QueueMachine]
    ) -> None:
        self._directory = directory
        self._metadata = metadata
        self._queues = queues
        self._passes = 0
        self._barriers: dict[int, _Barrier] = {}  # by group
        # By group and source: since when it is seen to be gone.
        self._source_gone_since_ms: dict[int, dict[int, int]] = {}

    def start_pass(self) -> None:
        """Call this about once a second."""
        self._passes += 1
        directory, metadata = self._directory, self._metadata
        gone_ms, self._source_gone_since_ms = self._source_gone_since_ms, {}
        for group, machine in self._queues.items():
            if directory[group].leads:
                self._drop_outboxes(group, machine)
                self._drop_sent_tombstones(group, machine)
                self._source_gone_since_ms[group] = self._forget_deleted_sources(
                    group, machine, gone_ms.get(group, {})
                )
        if directory[METADATA_GROUP].leads:
            for group in metadata.tombstones.groups:
                if self._has_group_owner_left(group):
                    self._drop_tombstones(metadata.tombstones.uids_in(group, metadata.revision))

    def _has_group_owner_left(self, group: int) -> bool:
        """Whether it is the transient group of a node that has left. The directory keeps those that it has known."""
        roster, owner = self._directory.groups[METADATA_GROUP].register.roster, transient_owner_of(group)
        return group not in self._directory or bool(owner and roster and owner not in roster.members)

    def _drop_outboxes(self, group: int, machine: QueueMachine) -> None:
        """Those that are empty, and those that have no tombstone: their vhost is deleted."""
        tombstones = self._metadata.tombstones
        done = (
            uid
            for uid in machine.ended_uids()
            if self._is_deleted(uid) and not (tombstones.get(uid) and machine.has_dead_letters(uid))
        )
        for uid in islice(done, COMMANDS_MAX):
            self._directory[group].submit(commands.drop_outbox(uid))

    def _drop_sent_tombstones(self, group: int, machine: QueueMachine) -> None:
        tombstones, pipeline = self._metadata.tombstones, self._directory[group].pipeline
        barrier = self._barriers.get(group)
        if barrier is not None and barrier.epoch == pipeline.epoch:
            if pipeline.applied < barrier.submitted:
                return
            uids = tombstones.uids_in(group, barrier.revision)
            self._drop_tombstones(
                uid for uid in uids if not (machine.has_queue(uid) or machine.has_dead_letters(uid))
            )
            if barrier.revision >= tombstones.last_revision(group):
                return
        if group in tombstones.groups:
            self._directory[group].submit(commands.tick())
            self._barriers[group] = _Barrier(
                pipeline.epoch, pipeline.submitted, tombstones.last_revision(group)
            )

    def _drop_tombstones(self, uids: Iterable[int]) -> None:
        if chosen := list(islice(uids, TOMBSTONES_MAX)):
            self._directory[METADATA_GROUP].submit(changes.drop_tombstones(chosen))

    def _forget_deleted_sources(
        self, group: int, machine: QueueMachine, before: dict[int, int]
    ) -> dict[int, int]:
        """Forget the numbers of the sources that send nothing more. Returns since when the next ones are gone."""
        metadata, now_ms = self._metadata, self._directory.clock.now_ms
        sources = machine.source_uids()
        gone_ms = {source: before[source] for source in sources if source in before} if before else {}
        start = self._passes * COMMANDS_MAX % len(sources) if len(sources) > COMMANDS_MAX else 0
        for source in sources[start : start + COMMANDS_MAX]:
            uid = source & ~commands.NUMBERED_SOURCE_BIT
            if not self._is_deleted(uid) or metadata.tombstones.get(source) or uid in metadata.uid_gaps:
                continue
            if source != uid or now_ms >= gone_ms.setdefault(source, now_ms) + SOURCE_LINGER_MS:
                self._directory[group].submit(commands.drop_source(source))
        return gone_ms

    def _is_deleted(self, uid: int) -> bool:
        """Until this node has applied the creation of a queue, its absence proves nothing."""
        is_absent = uid <= self._metadata.revision and self._metadata.topology.queue_by_uid(uid) is None
        return is_absent and uid not in AUDIT_UIDS
