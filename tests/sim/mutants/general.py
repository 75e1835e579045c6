"""Planted bugs: mistakes that real systems made, put into the broker one by one; some seed must notice each.

`python -m tests.sim.hunt` plants them all, those of the bare core (tests/cluster/raft/mutants.py) among them, and
prints which seed found what. A check that lets one live has a hole.

Planted bugs use public names only, so private names of the code can change (tests/house/test_planted_bugs.py).
"""

import time
from collections import deque
from typing import Any

import pytest

from cluster.interfaces import GroupWrite
from cluster.membership.session_expiry import SessionExpiry
from cluster.multiraft.host import Host
from cluster.raft import core, follower, leader
from cluster.raft.log import RaftLog
from cluster.raft.ready import Role
from cluster.raft.rpc import AppendEntries, InstallSnapshot
from cluster.repair.snapshot import SnapshotSender
from cluster.replication import checkpoint
from cluster.replication.checkpoint import MACHINE_ROW_PREFIX
from cluster.replication.group import Group
from cluster.replication.intake import Intake
from cluster.replication.origin import CommandPipeline, Origins
from cluster.replication.transient_group import TransientProxy
from cluster.types import Configuration, EntryKind, SnapshotMeta
from node.broker.errors import UnknownCommand
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues.commands import framing
from node.broker.queues.fifo import kind as fifo
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state import consumer
from node.broker.queues.state.queue import Queue
from node.protocols.amqp091.session.channel import AmqpChannel
from node.session.channels import consume
from node.session.channels.channel import ClientChannel
from node.session.flow_control.held_input import HeldInput
from node.session.publishing.receipt import Receipt
from node.session.publishing.route_cache import RoutePlan
from node.session.topology.metadata_sync import MetadataSync
from tests.cluster.raft.mutants import Mutant, after
from tests.sim.mutants.members import found_as
from tests.sim.world import SimNode, World

Patch = pytest.MonkeyPatch


# -- the host: durability and who may speak when ---------------------------------------------------------


def everything_is_sent_before_it_is_durable(patch: Patch) -> None:
    """Answers to appends and votes leave with the turn that writes what they vouch for."""
    original = core.Raft.ready

    def ready(raft: Any) -> Any:
        found = original(raft)
        found.messages += found.messages_after_persist
        found.messages_after_persist = []
        return found

    patch.setattr(core.Raft, "ready", ready)


def failed_sync_is_tried_again(patch: Patch) -> None:
    """The kernel dropped the pages of the failed sync and reports success for the next one."""

    def sync_failed(world: World, sim: SimNode, count: int) -> None:
        lost = sim.disk.in_flight[count - 1][0]
        del sim.disk.in_flight[:count]
        world.synced(sim, lost)

    patch.setattr(World, "sync_failed", sync_failed)


def turns_are_durable_when_they_are_handed_over(patch: Patch) -> None:
    """A store without sync: the process is told that a write is durable before it is."""
    original = World.carry_out

    def carry_out(world: Any, sim: Any, turn: Any) -> None:
        original(world, sim, turn)
        if sim.process is not None and turn.writes:
            sim.process.persisted(turn.number, {})

    patch.setattr(World, "carry_out", carry_out)


def boot_epoch_is_reused(patch: Patch) -> None:
    """A restarted process takes itself for the one before it."""
    patch.setattr(World, "next_boot", lambda world, sim: sim.boot or world.now_ms)


def messages_for_an_earlier_process_are_read(patch: Patch) -> None:
    """The boot epochs of an envelope are ignored, and votes are forgotten in a restart."""
    original = Host.receive

    def receive(host: Any, envelope: Any) -> None:
        envelope.to_boot = 0
        original(host, envelope)

    patch.setattr(Host, "receive", receive)
    vote_is_forgotten_at_restart(patch)


def vote_is_forgotten_at_restart(patch: Patch) -> None:
    """The stored vote is ignored."""
    after(patch, core.Raft, "__init__", lambda raft, *_: setattr(raft, "voted_for", 0))


def term_is_not_stored(patch: Patch) -> None:
    """Hard states are written only beside entries."""
    original = core.Raft.ready

    def ready(raft: Any) -> Any:
        stored = raft.stored
        if raft.log.has_unwritten:
            return original(raft)
        raft.stored = raft.hard_state
        found = original(raft)
        raft.stored = stored
        return found

    patch.setattr(core.Raft, "ready", ready)


# -- the log ----------------------------------------------------------------------------------------------


def append_after_nothing_is_accepted(patch: Patch) -> None:
    """The term of a compacted entry reads as 0, a leader sends it, and 0 matches everything (etcd 76f1249)."""
    original = RaftLog.matches

    def send(raft: Any) -> None:
        log = raft.log
        first = log.first_index
        entries = tuple(log.entries(first, log.last_index + 1, 1)) if first <= log.last_index else ()
        for peer in raft.snapshots_wanted:
            raft.messages.append(AppendEntries(raft.id, peer, raft.term, first - 1, 0, log.commit, entries))
        raft.snapshots_wanted.clear()

    patch.setattr(RaftLog, "matches", lambda log, index, term: term == 0 or original(log, index, term))
    after(patch, leader, "broadcast", send)


def new_leaders_append_nothing(patch: Patch) -> None:
    """Without an entry of its own term a leader never learns what is committed."""
    original = RaftLog.append

    def append(log: Any, entries: Any) -> None:
        if entries[0].kind != EntryKind.NOOP:
            original(log, entries)

    patch.setattr(RaftLog, "append", append)


def older_snapshot_is_installed(patch: Patch) -> None:
    """A snapshot replaces the log whatever the log has."""

    def step(raft: Any, message: Any) -> None:
        raft.on_leader_message(message.source)
        raft.log.restore(message.meta)
        raft.applying.clear()
        raft.applying_bytes = 0
        raft.configuration = message.meta.configuration
        follower.acknowledge(raft, message.meta.index)

    for role in (Role.FOLLOWER,):
        patch.setitem(core.HANDLERS_BY_ROLE[role], InstallSnapshot, step)
    patch.setitem(follower.MESSAGE_HANDLERS, InstallSnapshot, step)


# -- snapshots -------------------------------------------------------------------------------------------


def checkpoint_lacks_the_streams(patch: Patch) -> None:
    """Saved states hold the machine, but not how far each node's commands have come."""
    patch.setattr(Origins, "changed_rows", lambda origins: [])


def checkpoint_lacks_the_members(patch: Patch) -> None:
    """Saved states name no configuration."""

    def without(index: int, term: int, ts: int, _: Configuration, version: int) -> SnapshotMeta:
        return SnapshotMeta(index, term, ts, Configuration(()), version)

    patch.setattr("cluster.replication.compactor.SnapshotMeta", without)


def checkpoint_rows_are_lost(patch: Patch) -> None:
    """An incremental checkpoint forgets the rows of queues that went empty."""
    original = checkpoint.changed_rows

    def without(*state: Any) -> Any:
        return [
            row for row in original(*state) if row[1] is not None or not row[0].startswith(MACHINE_ROW_PREFIX)
        ]

    patch.setattr(checkpoint, "changed_rows", without)


def live_bodies_are_trimmed(patch: Patch) -> None:
    """What Raft has forgotten is deleted, whether a queue still has it or not."""
    original = Group.collect

    def collect(group: Any, *rest: Any) -> None:
        with pytest.MonkeyPatch.context() as once:
            once.setattr(QueueMachine, "live", lambda _: {})
            original(group, *rest)

    patch.setattr(Group, "collect", collect)


def bodies_are_trimmed_before_the_checkpoint(patch: Patch) -> None:
    """A body dies in memory and goes at once, though a restart begins from a state in which it lives."""

    def trim(group: Any, _turn: int, _now_ms: int, outcome: Any) -> None:
        dead = [index for index in group.machine.take_dead() if index < group.raft.log.first_index]
        if dead:
            outcome.write = outcome.write or GroupWrite(group.id)
            outcome.write.trims = sorted({*dead, *outcome.write.trims})

    after(patch, Group, "collect", trim)


def snapshot_brings_no_bodies(patch: Patch) -> None:
    """The list of live entries was empty when it was read, and that was believed (ra 5a63636e)."""
    begin = SnapshotSender.begin

    def without(sender: Any, store: Any, entry: Any, applied: int) -> None:
        begin(sender, store, entry, 1 << 60)

    patch.setattr(SnapshotSender, "begin", without)


# -- command pipelines -----------------------------------------------------------------------------------------


def any_later_batch_is_accepted(patch: Patch) -> None:
    """De-duplication by "greater than the last" instead of "the next"."""

    def accepts(streams: Any, node: int, epoch: int, seq: int) -> bool:
        known, expected = streams.get(node)
        return seq >= expected > 0 if epoch == known else epoch > known

    def takes(intake: Any, node: int, epoch: int, seq: int) -> bool:
        has_pubrec = accepts(intake, node, epoch, seq)
        if has_pubrec:
            intake.expect_next(node, epoch, seq + 1)
        return has_pubrec

    patch.setattr(Origins, "accepts", accepts)
    patch.setattr(Intake, "accepts", takes)


def duplicates_are_accepted(patch: Patch) -> None:
    """A batch is taken whenever its epoch is right: what is sent again after a change of leader counts twice."""

    def takes(known: int, epoch: int, seq: int) -> bool:
        return epoch == known or (epoch > known and seq == 1)

    patch.setattr(
        Origins, "accepts", lambda origins, node, epoch, seq: takes(origins.get(node)[0], epoch, seq)
    )
    patch.setattr(Intake, "accepts", lambda intake, node, epoch, seq: True)


def streams_are_forgotten_at_failover(patch: Patch) -> None:
    """A new leader knows nothing of the streams, takes what comes first, and so does apply."""
    original = Intake.begin

    def begin(intake: Any, origins: Any) -> None:
        forgotten = Origins()
        for node in origins.positions():
            forgotten.advance(node, origins.get(node)[0], 0)
        original(intake, forgotten)

    patch.setattr(Intake, "begin", begin)
    accepts = Origins.accepts
    patch.setattr(
        Origins, "accepts", lambda origins, node, epoch, seq: seq == 1 or accepts(origins, node, epoch, seq)
    )


def only_the_oldest_batch_is_sent_again(patch: Patch) -> None:
    """After a change of leader one batch is resent, and what came after it is taken for delivered."""

    def batches_from(stream: Any, seq: int) -> Any:
        found = [batch for batch in stream.pending if batch.seq >= seq][:1]
        if found:
            stream.pending = deque(found)
        return found

    patch.setattr(CommandPipeline, "batches_from", batches_from)


def effects_run_on_replay(patch: Patch) -> None:
    """Effects for an earlier process of this node are replayed to this one's clients."""
    patch.setattr(Group, "publish_effects", lambda group, effects: group.output.effects.extend(effects))


def gone_streams_stay(patch: Patch) -> None:
    """Nobody ends the sessions of a process that is gone: what they hold stays with them."""
    patch.setattr(SessionExpiry, "end_dead_origins", lambda expiry, roster, now_ms, turn: None)
    for machine in (QueueMachine, MetadataMachine):
        patch.setattr(machine, "origin_gone_in_steps", without_effects)


def without_effects(*_: Any) -> Any:
    yield from ()
    return []


def transient_batches_are_not_resent(patch: Patch) -> None:
    """What was in flight to another node's transient group when the link lost it is never missed."""
    patch.setattr(TransientProxy, "resend", lambda link, now_ms: [])


# -- the queue machine --------------------------------------------------------------------------------------


def consumers_stand_in_no_order(patch: Patch) -> None:
    """A set instead of a line: which consumer is served depends on where objects lie in memory."""
    original = fifo.assign

    def assign(which: Queue, slices_max: int, now: int, assigned: Any, **flags: bool) -> int:
        for priority, line in which.consumers.with_credit.items():
            which.consumers.with_credit[priority] = sorted(
                line, key=lambda consumer: hash(id(consumer)) % 997
            )
        return original(which, slices_max, now, assigned, **flags)

    patch.setattr(fifo, "assign", assign)


def apply_reads_the_clock(patch: Patch) -> None:
    """Whether a returned message counts as failed depends on the time at which a replica applies."""
    original = Queue.requeue

    def requeue(which: Any, runs: Any, *, failed: bool, **rest: int) -> None:
        original(which, runs, failed=failed and time.perf_counter_ns() % 2 == 0, **rest)

    patch.setattr(Queue, "requeue", requeue)


def unknown_commands_are_passed_over(patch: Patch) -> None:
    """A replica that does not know a newer command goes on without it."""
    original = framing.frames

    def frames(data: bytes, offset: int) -> Any:
        try:
            return original(data, offset)
        except UnknownCommand:
            return []

    patch.setattr(framing, "frames", frames)


def returned_messages_go_to_the_end(patch: Patch) -> None:
    """A requeued message is put behind the others, as if it were new."""

    def requeue(which: Any, runs: Any, **_: int) -> None:
        for run in runs:
            which.put(run)

    patch.setattr(Queue, "requeue", requeue)


def windows_are_passed_by_one(patch: Patch) -> None:
    """A consumer is assigned one message more than its window."""
    original = fifo.assign

    def assign(which: Queue, *rest: Any, **flags: bool) -> int:
        consumers = [holder for line in which.consumers.with_credit.values() for holder in line]
        for holder in consumers:
            holder.window += 1
        given = original(which, *rest, **flags)
        for holder in consumers:
            holder.window -= 1
        return given

    patch.setattr(fifo, "assign", assign)


@found_as("prefetch")
def the_group_is_not_told_the_prefetch(patch: Patch) -> None:
    """The node still sends no more than the prefetch, and keeps the rest of the queue from all other consumers."""
    patch.setattr(consume, "window_of", lambda *_: 0)


def a_settled_range_is_one_too_long(patch: Patch) -> None:
    """Acks up to n settle n + 1 as well."""
    original = consumer.Consumer.release

    def release(holder: Any, first: int, last: int) -> Any:
        return original(holder, first, last + (last < holder.next_id - 1))

    patch.setattr(consumer.Consumer, "release", release)


# -- the sessions -------------------------------------------------------------------------------------------


def confirm_comes_before_commit(patch: Patch) -> None:
    """A publish is confirmed when it was handed to the stream."""
    original = Receipt.submit

    def submit(receipt: Any, bundles: Any) -> None:
        if receipt.ranges:
            receipt.publisher.confirm(receipt.ranges)
        receipt.ranges = []
        original(receipt, bundles)

    patch.setattr(Receipt, "submit", submit)


def confirm_comes_with_the_first_group(patch: Patch) -> None:
    """A run that goes to several groups is confirmed when one has it."""
    original = Receipt.answered

    def answered(receipt: Any, value: object) -> None:
        if receipt.ranges:
            receipt.publisher.confirm(receipt.ranges)
        receipt.ranges = []
        original(receipt, value)

    patch.setattr(Receipt, "answered", answered)


def bursts_are_sorted_whatever_queues_they_share(patch: Patch) -> None:
    """A queue that is reached in two ways gets a burst's messages way by way."""
    after(patch, RoutePlan, "__init__", lambda plan, *_: setattr(plan, "uids", frozenset()))


def cancel_forgets_who_waits(patch: Patch) -> None:
    """The bug of seed 5: an ack that waited behind a cancel was dropped."""

    original = ClientChannel.remove_consumer

    def forget_and_drop(channel: Any, consumer: Any) -> None:
        original(channel, consumer)
        if isinstance(channel, AmqpChannel) and not channel.wire.unacked.count:
            channel.holders.pop(consumer.id, None)

    patch.setattr(ClientChannel, "remove_consumer", forget_and_drop)


def connections_open_at_once(patch: Patch) -> None:
    """A restarted node takes clients before it knows what was bound while it was away."""

    def go_on(sync, _script):
        sync.need()
        yield from ()

    patch.setattr(MetadataSync, "await_current", go_on)
    patch.setattr(
        HeldInput, "exchange", lambda _held, _session, data, **_: data
    )  # it would wait for the lease


MUTANTS: list[tuple[Mutant, int]] = [
    (everything_is_sent_before_it_is_durable, 1),
    (failed_sync_is_tried_again, 1),
    (turns_are_durable_when_they_are_handed_over, 1),
    (boot_epoch_is_reused, 1),
    (messages_for_an_earlier_process_are_read, 1),
    (vote_is_forgotten_at_restart, 36),
    (term_is_not_stored, 1),
    (append_after_nothing_is_accepted, 2),
    (new_leaders_append_nothing, 1),
    (older_snapshot_is_installed, 29),
    (checkpoint_lacks_the_streams, 2),
    (checkpoint_lacks_the_members, 2),
    (checkpoint_rows_are_lost, 5),
    (live_bodies_are_trimmed, 2),
    (bodies_are_trimmed_before_the_checkpoint, 25),
    (snapshot_brings_no_bodies, 10),
    (any_later_batch_is_accepted, 15),
    (duplicates_are_accepted, 3),
    (streams_are_forgotten_at_failover, 5),
    (only_the_oldest_batch_is_sent_again, 3),
    (effects_run_on_replay, 1),
    (gone_streams_stay, 1),
    (transient_batches_are_not_resent, 28),
    (consumers_stand_in_no_order, 1),
    (apply_reads_the_clock, 2),
    (unknown_commands_are_passed_over, 4),
    (returned_messages_go_to_the_end, 1),
    (windows_are_passed_by_one, 3),
    (the_group_is_not_told_the_prefetch, 3),
    (a_settled_range_is_one_too_long, 3),
    (confirm_comes_before_commit, 1),
    (confirm_comes_with_the_first_group, 12),
    (bursts_are_sorted_whatever_queues_they_share, 3),
    (cancel_forgets_who_waits, 25),
]
"""Each with a seed that once detected it: tried first, so that a test of it is quick. 0: search from seed 1 on."""

RESTART_MUTANTS = [(connections_open_at_once, 1)]
