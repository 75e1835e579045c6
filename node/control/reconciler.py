"""Makes the queues in the shards follow the metadata.

The metadata is the desired state. A declaration, deletion or policy change writes to it and to the queue's group in two
steps, and the node that takes them may die in between. So each node reconciles the shards that it leads, and its own
transient queues: the end of its epoch removes its exclusive queues from the metadata without notifying it.
"""

from collections import deque
from collections.abc import Mapping

from cluster.multiraft.directory import GroupDirectory
from cluster.types import METADATA_GROUP
from node.broker.metadata.audit.commands import delete_ended_queue
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import DIRECT_REPLY_UID_BIT, QueueRecord
from node.broker.queues import commands
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.commands import trim_to_tombstone
from node.broker.queues.moves.states import MoveStates
from node.control.auditor import Auditor
from node.control.ended_queues import EndedQueues
from node.control.recovery import adopt_queue_command
from node.control.settings_admission import SettingsAdmission, Verdict
from node.session.control_loop import ControlLoop
from node.session.flow_control.memory_guard import MemoryGuard
from node.session.topology.queue_creation import arguments_command, create_command

DELETIONS_MAX = 200
"""Queues that one pass deletes, in all groups together: some milliseconds of work."""
EXAMINED_MAX = 500
SYNCS_PER_TICK_MAX = 200
"""Queues whose existence and arguments one tick checks, and those of them that it creates or changes."""
EXPIRED_MAX = 200
"""Expired queues of a group that are being deleted at a time."""
SWEPT_PER_PASS = 500
"""A sweep is followed by one pass of rest for so many queues. Else a cluster that grows would sweep all the time."""
FULL_SWEEP_EVERY_PASSES = 60
"""A group is checked in one of so many passes while no queue comes, goes or changes, in it or in the metadata."""


class Reconciler(ControlLoop):
    """Creates missing queues, updates stale arguments, and deletes orphans.

    Invariant: a queue counts as an orphan only once this node has applied the metadata entry that created it. Until
    then, its absence from the local metadata proves nothing. One whose entry a recovery has lost is adopted instead.
    And one whose record names another group is no orphan: it may have moved here since. Only if no later move has
    reached this group, it is a twin that a recovery has left behind.
    """

    def __init__(
        self,
        directory: GroupDirectory,
        metadata: MetadataMachine,
        queues: Mapping[int, QueueMachine],
        auditor: Auditor,
        memory: MemoryGuard,
    ) -> None:
        self._memory = memory
        self.admission = SettingsAdmission(memory, queues)
        self.paused: dict[int, None] = {}  # uids whose new arguments had no room when they were last checked
        self._to_retry: deque[int] = deque()  # those of them that `tick` has yet to check again
        self._auditor = auditor
        self._directory = directory
        self._metadata = metadata
        self._topology = metadata.topology
        self._queues = queues
        self._ended_queues = EndedQueues(directory, metadata, queues)
        self._passes = 0
        self._passes_to_skip = 0
        self._to_sync: deque[int] = deque()  # uids that `tick` has yet to check
        # By group: its `_queue_set_version` when its last sweep began, unless that has found something to do.
        self._swept_versions: dict[int, tuple[int, int, int]] = {}
        self._deleting_uids: set[int] = set()  # uids of expired queues whose deletion is submitted
        # By group: (epoch, position) in the command pipeline.
        self._last_submitted: dict[int, tuple[int, int]] = {}

    def start_pass(self) -> None:
        """Delete orphans and, if the last sweep has ended, give `tick` all queues of the groups led here."""
        self._ended_queues.start_pass()
        self._deleting_uids.clear()
        if not self._to_retry:
            self._to_retry.extend(self.paused)
        if self._passes_to_skip:
            self._passes_to_skip -= 1
            return
        self._passes += 1
        budget = DELETIONS_MAX
        is_sweep_done, is_due = not self._to_sync, self._passes % FULL_SWEEP_EVERY_PASSES == 0
        for group, machine in self._queues.items():
            if is_due or not self._directory[group].leads:
                self._swept_versions.pop(group, None)
            if self._directory[group].leads and self._is_caught_up(group):
                edition = self._queue_set_version(group, machine)
                if self._swept_versions.get(group) != edition:
                    deleted = self._delete_orphans(group, machine, budget)
                    budget -= deleted
                    if is_sweep_done:
                        self._to_sync.extend(self._topology.uids_in(group))
                        if budget and not (deleted or self._metadata.moves.active):
                            self._swept_versions[group] = edition
        if budget == DELETIONS_MAX:
            self._passes_to_skip = len(self._to_sync) // SWEPT_PER_PASS

    def _queue_set_version(self, group: int, machine: QueueMachine) -> tuple[int, int, int]:
        """It changes with the queues that a group has or should have, and not with their messages."""
        return self._metadata.revision, len(self._topology.uids_in(group)), machine.queue_changes

    def tick(self) -> bool:
        """Create the next few queues that their group lacks, or update their arguments. True: more are left."""
        pending, synced = self._to_sync or self._to_retry, 0
        for _ in range(min(EXAMINED_MAX, len(pending))):
            verdict = self._sync(uid := pending.popleft())
            if verdict is Verdict.UNMEASURED:
                pending.appendleft(uid)
                break
            if verdict is Verdict.NO_ROOM:
                self.paused[uid] = None
            else:
                self.paused.pop(uid, None)
            if verdict is not None and (synced := synced + 1) == SYNCS_PER_TICK_MAX:
                break
        return bool(self._to_sync or self.paused)

    def _sync(self, uid: int) -> Verdict | None:
        """None: this node has nothing to submit for the queue now."""
        record = self._topology.queue_by_uid(uid)
        if record is None or not (command := self._sync_command(record)):
            return None
        self._swept_versions.pop(record.group, None)
        if not self._directory[record.group].leads or uid in self._metadata.moves.active:
            return None
        is_change = self._queues[record.group].arguments_of(uid) is not None
        verdict = self.admission.admit(record) if is_change else self.admission.admit_creation(record)
        if verdict is Verdict.ADMITTED:
            self._submit(record.group, command)
        return verdict

    def _sync_command(self, record: QueueRecord) -> commands.Parts:
        """Empty: the local replica needs none."""
        if record.group not in self._queues:
            return ()
        current = self._queues[record.group].arguments_of(record.uid)
        if current is None:  # only its owner may create an exclusive queue
            return create_command(self._metadata, record) if record.group in self._directory.groups else ()
        arguments, revision = current
        is_stale = arguments != record.effective_arguments and revision < self._metadata.revision
        return arguments_command(self._metadata, record.uid, 0) if is_stale else ()

    def on_queue_deleted(self, record: QueueRecord) -> bool:
        """The metadata has dropped a queue: delete it in its group too. Returns whether this node leads that group."""
        self._deleting_uids.discard(record.uid)
        # None: the transient group of a node that has left the cluster.
        group = self._directory.get(record.group)
        if group is None or not group.leads:
            return False
        # Most queues were deleted in their group first. One whose creation arrives late is left to `start_pass`.
        machine = self._queues.get(record.group)
        if machine is not None and machine.has_queue(record.uid):
            self._directory[record.group].submit(_delete_command(record.uid))
        return True

    def delete_expired(self, group: int, uids: list[int]) -> None:
        """Delete queues that ended by themselves (auto-delete, x-expires): first in the metadata, then in the group."""
        left = EXPIRED_MAX
        for uid in uids:
            if not left:
                break
            left -= uid in self._deleting_uids
            if uid in self._deleting_uids or not (
                uid & DIRECT_REPLY_UID_BIT or self._is_creation_applied(uid)
            ):
                continue
            record = self._topology.queue_by_uid(uid)
            if record is not None and record.group != group:
                if self._drop_stale_copy(group, uid):  # or it has just moved here
                    self._deleting_uids.add(uid)
                continue
            if self._metadata.is_shard_uncertain(uid):
                continue
            self._deleting_uids.add(uid)
            left -= 1
            if record is not None:
                self._submit_to_metadata(
                    delete_ended_queue(0, record, self._queues[group].messages_at_expiry(uid))
                )
            else:
                self._directory[group].submit(_delete_command(uid))

    def _delete_orphans(self, group: int, machine: QueueMachine, limit: int) -> int:
        """Returns how many. Without orphans this costs one lookup a queue: an idle node may have very many."""
        desired, actual = self._topology.uids_in(group), machine.queue_uids()
        if desired == actual:
            return 0
        extra = sorted([uid for uid in actual - desired if self._topology.queue_by_uid(uid) is None])
        orphans = [uid for uid in extra if not uid & DIRECT_REPLY_UID_BIT and self._is_creation_applied(uid)][
            :limit
        ]
        for uid in orphans:
            if uid in self._metadata.uid_gaps and (current := machine.arguments_of(uid)) is not None:
                self._submit_to_metadata(adopt_queue_command(uid, group, current[0]))
            else:
                self._submit(group, _delete_command(uid))
        strays = sorted((actual - desired) - set(extra))[: limit - len(orphans)]
        return len(orphans) + sum([self._drop_stale_copy(group, uid) for uid in strays])

    def _drop_stale_copy(self, group: int, uid: int) -> bool:
        """Of a queue whose record names another group. Returns whether it may be one, though it must stay for now."""
        moves, state = self._metadata.moves, self._queues[group].state_of(MoveStates).get(uid)
        if not (move := moves.last(uid).id) or move < state.move:
            return False
        if uid not in moves.active and uid not in moves.unsettled:
            self._submit(group, trim_to_tombstone(0, uid, move))
        return True

    def _is_creation_applied(self, uid: int) -> bool:
        return uid <= self._metadata.revision

    def _is_caught_up(self, group: int) -> bool:
        """Whether the group has applied all that earlier passes submitted, so that nothing is submitted twice."""
        pipeline = self._directory[group].pipeline
        return (pipeline.epoch, pipeline.applied) >= self._last_submitted.get(group, (0, 0))

    def _submit_to_metadata(self, command: commands.Parts) -> None:
        self._directory[METADATA_GROUP].submit(self._auditor.prefix_with_actor(command))

    def _submit(self, group: int, command: commands.Parts) -> None:
        self._directory[group].submit(command)
        pipeline = self._directory[group].pipeline
        self._last_submitted[group] = (pipeline.epoch, pipeline.submitted)


def _delete_command(uid: int) -> commands.Parts:
    return commands.delete_queue(0, uid, if_unused=False, if_empty=False)
