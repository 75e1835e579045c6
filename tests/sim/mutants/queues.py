"""Planted bugs in what queues can do beyond keeping messages; see `tests.sim.mutants.general`."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from node.broker.queues import commands
from node.broker.queues.checkpoint import layout
from node.broker.queues.commands.framing import HEAD
from node.broker.queues.engine import Engine
from node.broker.queues.fifo.kind import FifoKind
from node.broker.queues.handlers import message_ops, reconfigure
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state import lane
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.consumer_set import ConsumerSet
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.broker.queues.state.dedup import DedupWindow
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.sequence_window import SequenceWindow
from node.session.channels import commit as tx
from node.session.channels.channel import ClientChannel
from node.session.forwarding.dead_lettering import DeadLetterForwarder
from node.session.publishing.receipt import RefusableReceipt
from tests.cluster.raft.mutants import after
from tests.sim import features

Patch = pytest.MonkeyPatch


def needs(feature: type[features.Feature] | set[str]) -> Callable[[Any], Any]:
    """Few seeds have a given feature, so the hunt tries only those. A set has features of `swarm`."""

    def mark(mutant: Any) -> Any:
        mutant.needs = feature
        return mutant

    return mark


def _with_settings(patch: Patch, name: str, **changes: Any) -> None:
    """Run a method of queues under other settings; a change is made from the old value."""
    original = getattr(Queue, name)

    def mutated(queue: Any, *args: Any) -> Any:
        settings = queue.settings
        queue.settings = replace(
            settings, **{key: change(getattr(settings, key)) for key, change in changes.items()}
        )
        try:
            return original(queue, *args)
        finally:
            queue.settings = settings

    patch.setattr(Queue, name, mutated)


@needs(features.DropHead)
def dead_letters_of_another_leader_are_dropped(patch: Patch) -> None:
    """A new leader takes the dead letters that it finds for forwarded."""
    original = DeadLetterForwarder.forward
    terms: dict[Any, int] = {}
    queues: dict[Any, Any] = {}
    after(
        patch,
        DeadLetterForwarder,
        "__init__",
        lambda forwarder, context, _windows, group, uid, *_, **__: queues.update(
            {forwarder: (context.node, group, uid)}
        ),
    )

    def forward(forwarder: Any, outbox: Any) -> None:
        node, group, uid = queue = queues[forwarder]
        term = node.host.groups[group].raft.term if group in node.host.groups else 0
        if terms.get(queue) != term and (letters := list(outbox)):
            terms[queue] = term
            first, letter = letters[-1]
            node.submit(group, commands.dead_letters_done(uid, first + letter.run[3] - 1))
        original(forwarder, outbox)

    patch.setattr(DeadLetterForwarder, "forward", forward)


def dead_letters_are_not_deduplicated(patch: Patch) -> None:
    """Nobody remembers which dead letters have come: what a new leader sends again is there twice."""
    patch.setattr(SequenceWindow, "accept", lambda source, low, first, count: [(first, first + count - 1)])


@needs(features.DropHead)
def a_queue_keeps_one_too_many(patch: Patch) -> None:
    """The oldest is dropped when there are two more than the limit."""
    _with_settings(patch, "enforce_length_limits", length_max=lambda limit: limit + (limit >= 0))


@needs(features.RejectPublish)
def a_full_queue_takes_one_more(patch: Patch) -> None:
    """A publish is refused when there is one more than the limit."""
    _with_settings(patch, "capacity", length_max=lambda limit: limit + (limit >= 0))


@needs(features.DropHead)
def the_newest_is_dropped(patch: Patch) -> None:
    """A queue that is too long drops what came last."""
    original = Queue.enforce_length_limits

    def shorten(queue: Any, now: int) -> None:
        for one in queue.in_order:
            one.ready.reverse()
        original(queue, now)
        for one in queue.in_order:
            one.ready.reverse()

    patch.setattr(Queue, "enforce_length_limits", shorten)


@needs(features.RejectPublish)
def refused_messages_are_confirmed(patch: Patch) -> None:
    """That a full queue has refused something is ignored."""
    original = RefusableReceipt.answered
    patch.setattr(RefusableReceipt, "answered", lambda receipt, _: original(receipt, None))


@needs(features.TimeToLive)
def expired_messages_are_delivered(patch: Patch) -> None:
    """Expiry is checked half a second late."""
    _expire_by_another_clock(patch, -500)


@needs(features.TimeToLive)
def messages_expire_early(patch: Patch) -> None:
    """The time to live is counted in whole seconds."""
    _expire_by_another_clock(patch, 1_500)


def the_first_time_of_a_column_counts_for_all(patch: Patch) -> None:
    """All messages of a command are due and expire with its first."""
    original = commands.MessageOptions.times

    def times(options: Any, count: int, now: int) -> Any:
        dues, ttls_ms = original(options, count, now)
        return [dues[0]] * count, [ttls_ms[0]] * count

    patch.setattr(commands.MessageOptions, "times", times)


def _expire_by_another_clock(patch: Patch, ahead_ms: int) -> None:
    """Dead letters still have the right time: that of the entry."""
    expire, dead_letter = Queue.expire, Queue.dead_letter
    patch.setattr(Queue, "expire", lambda queue, now, **state: expire(queue, now + ahead_ms, **state))

    def mutated(queue: Any, runs: Any, reason: DeathReason, now: int) -> None:
        dead_letter(queue, runs, reason, now - ahead_ms if reason is DeathReason.EXPIRED else now)

    patch.setattr(Queue, "dead_letter", mutated)


@needs(features.SingleActive)
def two_consumers_are_active(patch: Patch) -> None:
    """Whoever has credit is served, the only active consumer or not."""
    original = ConsumerSet.serve

    def serve(consumers: ConsumerSet, consumer: Consumer) -> None:
        was_single_active, consumers.is_single_active = consumers.is_single_active, False
        original(consumers, consumer)
        consumers.is_single_active = was_single_active

    patch.setattr(ConsumerSet, "serve", serve)


@needs(features.SingleActive)
def a_new_consumer_takes_over(patch: Patch) -> None:
    """A new consumer becomes the active one, though there is one."""
    original = ConsumerSet.attach

    def attach(consumers: Any, consumer: Any, *listener: Any) -> None:
        if consumers.is_single_active and consumers.active is not None:
            consumers.active = consumer
        original(consumers, consumer, *listener)

    patch.setattr(ConsumerSet, "attach", attach)


@needs(features.Delays)
def delays_are_over_twice(patch: Patch) -> None:
    """What was released is not deleted from the snapshot: after a restart it waits again."""
    original = QueueMachine.checkpoint

    def checkpoint(machine: Any, *, full: bool) -> list[Any]:
        sections = (layout.DELAYED, layout.DELAYED_BLOCK, layout.DELAYED_TAKEN)
        return [
            (key, value)
            for key, value in original(machine, full=full)
            if value is not None or key[:1] != b"Q" or key[9] not in sections
        ]

    patch.setattr(QueueMachine, "checkpoint", checkpoint)


@needs(features.Delays)
def delays_are_over_early(patch: Patch) -> None:
    """With what is due goes what is due soon."""
    original = Queue.release_delayed
    patch.setattr(
        Queue, "release_delayed", lambda queue, now, most, **how: original(queue, now + 200, most, **how)
    )


@needs(features.Dedup)
def dedup_ids_are_forgotten_at_restore(patch: Patch) -> None:
    """A replica that restarts takes what it has seen before."""
    patch.setattr(DedupWindow, "read_chunk", lambda window, number, value: None)


@needs(features.Dedup)
def dedup_ids_are_ignored(patch: Patch) -> None:
    """What is sent again is there twice."""
    original = FifoKind.admit

    def admit(queue: Any, run: Any, options: Any, *rest: Any, **flags: bool) -> Any:
        return original(queue, run, options and options._replace(dedup_ids=()), *rest, **flags)

    patch.setattr(FifoKind, "admit", staticmethod(admit))


@needs(features.Priorities)
def requeued_messages_lose_their_priority(patch: Patch) -> None:
    """Messages that come back wait behind all others."""
    original = lane.attempted

    def attempted(*values: Any) -> Any:
        *rest, traits = original(*values)
        return (*rest, (0, *traits[1:]))

    patch.setattr(lane, "attempted", attempted)


@needs(features.Priorities)
def lanes_are_in_reverse_order(patch: Patch) -> None:
    """The lowest priority goes first."""
    original = Queue.top

    def top(queue: Any) -> Any:
        for one in reversed(queue.in_order):
            if one.next_run() is not None:
                return one
        return original(queue)

    patch.setattr(Queue, "top", top)


@needs(features.Retries)
def failures_are_not_counted(patch: Patch) -> None:
    """A delivery that failed is as one that came back."""
    original = lane.attempted
    patch.setattr(lane, "attempted", lambda run, _, bound: original(run, failed=False, returns_max=bound))


@needs(features.Retries)
def one_more_failure_is_allowed(patch: Patch) -> None:
    """A message is given up when it has failed once more than it may."""
    original = Queue.requeue

    def requeue(queue: Any, runs: Any, **rest: Any) -> None:
        settings = queue.settings
        queue.settings = replace(
            settings, delivery_limit=settings.delivery_limit + (settings.delivery_limit >= 0)
        )
        original(queue, runs, **rest)
        queue.settings = settings

    patch.setattr(Queue, "requeue", requeue)


def timers_are_forgotten_at_restore(patch: Patch) -> None:
    """A replica that restarts does not know what is due."""
    original = QueueMachine.restore

    def restore(machine: Any, rows: Any) -> None:
        with pytest.MonkeyPatch.context() as once:
            once.setattr(Queue, "due_for_timer", lambda *_: 0)
            original(machine, rows)

    patch.setattr(QueueMachine, "restore", restore)


@needs(features.Timeouts)
def consumers_time_out_early(patch: Patch) -> None:
    """Slow consumers lose their messages before the time has come."""
    original = Consumer.deadline
    patch.setattr(Consumer, "deadline", lambda consumer: max(0, original(consumer) - 80))


@needs(features.Timeouts)
def what_times_out_is_lost(patch: Patch) -> None:
    """What is taken from a slow consumer counts as settled."""
    original = Engine.time_out

    def time_out(machine: Any, consumer: Any, queue: Any) -> None:
        with pytest.MonkeyPatch.context() as once:
            once.setattr(Queue, "requeue", lambda queue, runs, **_: setattr(queue, "gone", queue.gone + runs))
            original(machine, consumer, queue)

    patch.setattr(Engine, "time_out", time_out)


@needs(features.Transactions)
def commits_come_in_pieces(patch: Patch) -> None:
    """Each command of a commit is submitted for itself: a crash in between leaves a part."""
    original = tx.submit_round

    def commit(replies: Any, *parts: Any) -> Any:
        node = replies.session.node
        submit = node.submit

        def submit_pieces(group: int, parts: Any) -> None:
            piece: list[bytes] = []
            left = 0
            for part in parts:
                if left == 0:
                    if piece:
                        submit(group, tuple(piece))
                    piece, left = [], HEAD.unpack_from(part)[1] + HEAD.size
                piece.append(part)
                left -= len(part)
            submit(group, tuple(piece))

        node.submit = submit_pieces
        try:
            return original(replies, *parts)
        finally:
            del node.submit

    patch.setattr(tx, "submit_round", commit)


@needs(features.Transactions)
def settlements_do_not_wait_for_the_commit(patch: Patch) -> None:
    """What a transaction settles is settled at once."""

    settle = ClientChannel.settle

    def settle_at_once(which: Any, event: Any) -> None:
        transaction, which.transaction = which.transaction, None
        settle(which, event)
        which.transaction = transaction

    patch.setattr(ClientChannel, "settle", settle_at_once)


@needs(features.ArgumentChanges)
def argument_changes_are_not_reconciled(patch: Patch) -> None:
    """A queue's group learns of changed arguments only from the node that changed them."""
    patch.setattr(QueueMachine, "arguments_of", lambda *_: None)


@needs(features.ArgumentChanges)
def messages_keep_their_time_to_live(patch: Patch) -> None:
    """Other settings hold for messages that come from then on."""
    original = reconfigure.change

    def change(queue: Any, *args: Any) -> None:
        original(queue, *args)
        queue.backfill_pending = (0, 0)

    patch.setattr(reconfigure, "change", change)


@needs(features.MessageOps)
def message_operations_leave_the_messages(patch: Patch) -> None:
    """What is moved or deleted is still in its queue, too."""
    original = message_ops.cut_out_records
    patch.setattr(message_ops, "cut_out_records", lambda run, records: ([run], original(run, records)[1]))


@needs(features.MessageOps)
def moved_messages_are_forgotten(patch: Patch) -> None:
    """A queue forgets messages that somebody moves before the other queue has them."""
    original = Queue.send

    def send(queue: Any, runs: Any, reason: Any, target: int, now: int) -> None:
        original(queue, runs, reason, target, now)
        if target:
            queue.dead_letters_done(queue.outbox.next_number - 1)

    patch.setattr(Queue, "send", send)


@needs(features.Pausing)
def consumers_stay_paused(patch: Patch) -> None:
    """When a pause ends, only new consumers get messages."""
    patch.setattr(ConsumerSet, "resume", lambda consumers: setattr(consumers, "pause", None))


@needs(features.EndingQueues)
def an_outbox_ends_with_its_queue(patch: Patch) -> None:
    patch.setattr(Engine, "end", Engine.drop)


MUTANTS: list[tuple[Any, int]] = [
    (an_outbox_ends_with_its_queue, 85),
    (dead_letters_of_another_leader_are_dropped, 78),
    (dead_letters_are_not_deduplicated, 12),
    (a_queue_keeps_one_too_many, 26),
    (a_full_queue_takes_one_more, 28),
    (the_newest_is_dropped, 102),
    (refused_messages_are_confirmed, 14),
    (expired_messages_are_delivered, 12),
    (messages_expire_early, 24),
    (the_first_time_of_a_column_counts_for_all, 12),
    (two_consumers_are_active, 2),
    (a_new_consumer_takes_over, 2),
    (delays_are_over_twice, 26),
    (delays_are_over_early, 34),
    (dedup_ids_are_forgotten_at_restore, 10),
    (dedup_ids_are_ignored, 24),
    (requeued_messages_lose_their_priority, 34),
    (lanes_are_in_reverse_order, 12),
    (failures_are_not_counted, 48),
    (one_more_failure_is_allowed, 48),
    (timers_are_forgotten_at_restore, 22),
    (consumers_time_out_early, 12),
    (what_times_out_is_lost, 12),
    (commits_come_in_pieces, 108),
    (settlements_do_not_wait_for_the_commit, 38),
    (argument_changes_are_not_reconciled, 13),
    (messages_keep_their_time_to_live, 29),
    (message_operations_leave_the_messages, 27),
    (moved_messages_are_forgotten, 75),
    (consumers_stay_paused, 23),
]
"""As those of `tests.sim.mutants.general`. Each needs a seed with the feature: see `tests.sim.features`."""
