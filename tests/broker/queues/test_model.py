"""The queue machine against a naive model that knows single messages only."""

import os
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

import hypothesis.strategies as st
from hypothesis import settings
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from node.broker.argument_tables import encode_table
from node.broker.effects import Cancelled, Deliver, GetResult, Rejection, Reply
from node.broker.queues import commands, engine
from node.broker.queues.browse import START_POSITION, MessageState, cursor_after
from node.broker.queues.checkpoint import layout
from node.broker.queues.commands import Parts, QueueConfig, pause_queue
from node.broker.queues.removal import Removal
from node.broker.queues.state import consumer, lane
from node.broker.queues.state.consumer import read_ahead_count
from node.broker.version import NEWEST
from tests.broker.old_commands import get_one
from tests.broker.queues.driver import HEADER_BYTES, NODES, REQUEST_ID, Driver, enqueue
from tests.broker.queues.replicas import work_of
from tests.broker.queues.whole_state import state_bytes
from tests.sweeps import examples

Message = tuple[int, int, int]  # log index, command offset, record
UIDS = (1, 2, 3)
CONSUMERS = range(1, 6)
SENT, UNSENT = 1, 2
"""Whether a client has had a message that came back."""


@dataclass
class Subscription:
    """A consumer or a holder of basic.get."""

    uid: int
    session: int
    window: float
    attached: bool
    exclusive: bool = False
    next_id: int = 1
    held: dict[int, Message] = field(default_factory=dict)


class Model:
    """Queues as lists of messages. Who gets which is taken from the machine and checked, not computed."""

    def __init__(self) -> None:
        self.ready: dict[int, list[Message]] = {}
        self.returned: dict[tuple[int, Message], int] = {}
        self.subscriptions: dict[tuple[int, int], Subscription] = {}
        self.expired: set[int] = set()
        self.paused: set[int] = set()

    def in_turn(self, uid: int) -> list[Message]:
        return sorted(self.ready[uid], key=lambda message: ((uid, message) not in self.returned, message))

    def attached(self, uid: int) -> list[Subscription]:
        return [
            subscription
            for subscription in self.subscriptions.values()
            if subscription.uid == uid and subscription.attached
        ]

    def deliver(self, key: tuple[int, int], first_id: int, messages: list[Message], redelivered: int) -> None:
        subscription = self.subscriptions[key]
        assert first_id == subscription.next_id
        for message in messages:
            self.ready[subscription.uid].remove(message)  # no loss, no duplicate: it must have been ready
            assert redelivered == (self.returned.get((subscription.uid, message)) == SENT)
            subscription.held[subscription.next_id] = message
            subscription.next_id += 1

    def release(self, key: tuple[int, int], ids: list[int], *, back: int) -> None:
        """Args: back: SENT or UNSENT; 0: the messages do not come back."""
        subscription = self.subscriptions.get(key)
        for number in ids:
            message = subscription.held.pop(number, None) if subscription else None
            if subscription and message and back:
                self.ready[subscription.uid].append(message)
                known = self.returned.get((subscription.uid, message), 0)
                self.returned[subscription.uid, message] = SENT if known == SENT else back
        self.remove(key)

    def remove(self, key: tuple[int, int]) -> None:
        subscription = self.subscriptions.get(key)
        if subscription and not subscription.attached and not subscription.held:
            del self.subscriptions[key]

    def end(self, keys: list[tuple[int, int]], auto_delete: set[int]) -> None:
        for key in keys:
            self.subscriptions[key].attached = False
            self.release(key, list(self.subscriptions[key].held), back=SENT)
            self.remove(key)
        for uid in auto_delete:
            if uid in self.ready and not self.attached(uid):
                self.drop(uid)
                self.expired.add(uid)

    def drop(self, uid: int) -> None:
        del self.ready[uid]
        self.paused.discard(uid)
        for key in [key for key, subscription in self.subscriptions.items() if subscription.uid == uid]:
            del self.subscriptions[key]

    def live(self) -> Counter[int]:
        count: Counter[int] = Counter()
        for messages in [
            *self.ready.values(),
            *(subscription.held.values() for subscription in self.subscriptions.values()),
        ]:
            count.update(message[0] for message in messages)
        return count


class QueueRules(RuleBasedStateMachine):
    """Random commands from two nodes; small chunks and bounds, so that their boundaries are reached."""

    def __init__(self) -> None:
        super().__init__()
        # Teardown also follows an example that ended before `start`.
        self.limits = layout.CHUNK_SHIFT, consumer.HELD_SHIFT, engine.ASSIGN_SLICES_MAX, lane.BLOCK_RUNS

    @initialize(shifts=st.tuples(st.integers(0, 3), st.integers(0, 4)), slices=st.sampled_from([2, 999]))
    def start(self, shifts: tuple[int, int], slices: int) -> None:
        layout.CHUNK_SHIFT, consumer.HELD_SHIFT = shifts
        engine.ASSIGN_SLICES_MAX = slices
        lane.BLOCK_RUNS = 1 << layout.CHUNK_SHIFT
        self.steps, self.checkpoint_every = 0, 1 + shifts[0]
        self.driver = Driver()
        self.model = Model()
        self.auto_delete: set[int] = set()
        for uid in UIDS:
            self.create(uid, auto_delete=uid == 3)

    def teardown(self) -> None:
        layout.CHUNK_SHIFT, consumer.HELD_SHIFT, engine.ASSIGN_SLICES_MAX, lane.BLOCK_RUNS = self.limits

    @rule(uid=st.sampled_from(UIDS), auto_delete=st.booleans())
    def create(self, uid: int, auto_delete: bool) -> None:
        new = uid not in self.model.ready and uid not in self.model.expired
        if new:
            self.model.ready[uid] = []
            self.auto_delete = self.auto_delete - {uid} | ({uid} if auto_delete else set())
        self.send(commands.create_queue(REQUEST_ID, uid, QueueConfig(auto_delete=auto_delete).encode()))

    @rule(
        uids=st.lists(st.sampled_from(UIDS), min_size=1, unique=True),
        counts=st.lists(st.integers(1, 9), min_size=1),
    )
    def enqueue(self, uids: list[int], counts: list[int]) -> None:
        batch = [enqueue(uids, count) for count in counts]
        offset = HEADER_BYTES
        for count, parts in zip(counts, batch, strict=True):
            for uid in uids:
                if uid in self.model.ready:
                    index = self.driver.index + 1
                    self.model.ready[uid] += [(index, offset, record) for record in range(count)]
            offset += sum(map(len, parts))
        missing = sum(uid not in self.model.ready for uid in uids)
        assert self.send(*batch) == [missing] * len(batch)

    @rule(
        origin=st.sampled_from(NODES),
        consumer=st.sampled_from(CONSUMERS),
        session=st.integers(1, 2),
        uid=st.sampled_from(UIDS),
        prefetch=st.integers(0, 6),
        exclusive=st.sampled_from([False, False, False, True]),
        priority=st.sampled_from([0, 0, 1]),
    )
    def attach(
        self,
        *,
        origin: int,
        consumer: int,
        session: int,
        uid: int,
        prefetch: int,
        exclusive: bool,
        priority: int,
    ) -> None:
        there = self.model.attached(uid)
        expected = None
        if uid not in self.model.ready:
            expected = Rejection.NO_QUEUE
        elif (origin, consumer) in self.model.subscriptions:
            expected = Rejection.DUPLICATE
        elif (exclusive and there) or any(subscription.exclusive for subscription in there):
            expected = Rejection.EXCLUSIVE_USE
        else:
            window = prefetch or float("inf")
            self.model.subscriptions[origin, consumer] = Subscription(
                uid, session, window, attached=True, exclusive=exclusive
            )
        command = commands.attach(
            REQUEST_ID,
            session,
            consumer,
            uid,
            prefetch=prefetch,
            no_ack=False,
            exclusive=exclusive,
            priority=priority,
        )
        assert self.send(command, origin=origin) == [expected]

    @rule(origin=st.sampled_from(NODES), consumer=st.sampled_from(CONSUMERS))
    def detach(self, origin: int, consumer: int) -> None:
        self.drain()
        subscription = self.model.subscriptions.get((origin, consumer))
        if subscription and subscription.attached:
            subscription.attached = False
            self.model.remove((origin, consumer))
            self.model.end([], self.auto_delete & {subscription.uid})
        self.send(commands.detach(REQUEST_ID, consumer), origin=origin)

    @rule(
        origin=st.sampled_from(NODES),
        consumer=st.sampled_from(CONSUMERS),
        ranges=st.lists(st.tuples(st.integers(7, 20), st.integers(0, 8)), min_size=1, max_size=3),
        kind=st.sampled_from(["settle", "discard", "give_back", "give_back", "failed", "unsent", "unsent"]),
        data=st.data(),
    )
    def release(
        self, origin: int, consumer: int, ranges: list[tuple[int, int]], kind: str, data: Any
    ) -> None:
        self.drain()
        subscription = self.model.subscriptions.get((origin, consumer))
        base = (
            data.draw(st.sampled_from(sorted(subscription.held))) if subscription and subscription.held else 0
        )
        pairs = [(max(base + first - 10, 0), base + first - 10 + size) for first, size in ranges]
        pairs = [(first, last) for first, last in pairs if last >= 0]
        command = {
            "settle": lambda: commands.settle(consumer, pairs),
            "discard": lambda: commands.discard(consumer, pairs),
            "give_back": lambda: commands.requeue(consumer, pairs, failed=False),
            "failed": lambda: commands.requeue(consumer, pairs, failed=True),
            "unsent": lambda: commands.requeue_unsent(consumer, pairs),
        }[kind]()
        ids = [number for first, last in pairs for number in range(first, last + 1)]
        back = {"give_back": SENT, "failed": SENT, "unsent": UNSENT}.get(kind, 0)
        self.model.release((origin, consumer), ids, back=back)
        self.send(command, origin=origin)

    @rule(
        origin=st.sampled_from(NODES),
        consumer=st.integers(4, 8),
        session=st.integers(1, 2),
        uid=st.sampled_from(UIDS),
    )
    def get(self, origin: int, consumer: int, session: int, uid: int) -> None:
        key = (origin, consumer)
        subscription = self.model.subscriptions.get(key)
        self.drain()
        if uid in self.model.ready and not self.model.ready[uid] and self.ahead(uid):
            return  # the answer would wait until a consumer returns its read-ahead
        (value,) = self.send(get_one(REQUEST_ID, session, consumer, uid), origin=origin, getting=True)
        if uid not in self.model.ready:
            assert value is Rejection.NO_QUEUE
        elif subscription and (subscription.attached or subscription.uid != uid):
            assert value is Rejection.DUPLICATE
        elif not self.model.ready[uid] or uid in self.model.paused:
            assert value is None
        else:
            assert isinstance(value, GetResult)
            self.model.subscriptions.setdefault(key, Subscription(uid, session, 0, attached=False))
            slice_ = value.slice
            message = (slice_.index, slice_.command_offset, slice_.first_record)
            assert message == self.model.in_turn(uid)[0]
            self.model.deliver(key, slice_.first_id, [message], bool(slice_.redelivery))
            assert value.remaining == self.waiting(uid)
        self.check_progress()

    @rule(origin=st.sampled_from(NODES), consumer=st.sampled_from(CONSUMERS), count=st.integers(0, 4))
    def set_read_ahead(self, origin: int, consumer: int, count: int) -> None:
        """Messages for which no consumer has credit become its read-ahead."""
        self.send(commands.set_read_ahead(consumer, count), origin=origin)

    @rule(uid=st.sampled_from(UIDS), is_paused=st.booleans())
    def pause(self, uid: int, is_paused: bool) -> None:
        """Nobody gets messages of a paused queue. The nodes return the read-ahead later."""
        self.drain()
        if uid in self.model.ready:
            self.model.paused = self.model.paused - {uid} | ({uid} if is_paused else set())
        command = pause_queue(REQUEST_ID, uid, is_paused=is_paused, by="ann")
        assert self.send(command) == [None if uid in self.model.ready else Rejection.NO_QUEUE]

    @rule(uid=st.sampled_from(UIDS))
    def purge(self, uid: int) -> None:
        expected: int | Rejection = Rejection.NO_QUEUE
        self.drain()
        if uid in self.model.ready:
            expected, self.model.ready[uid] = self.waiting(uid), []
        assert self.send(commands.purge(REQUEST_ID, uid)) == [expected]

    @rule(uid=st.sampled_from(UIDS), data=st.data())
    def delete_messages(self, uid: int, data: Any) -> None:
        """An operator deletes messages: some that are ready, and one that a consumer has or that is gone."""
        self.drain()
        ready = sorted(self.model.ready.get(uid, ()))
        selected = data.draw(st.lists(st.sampled_from(ready), unique=True, max_size=6)) if ready else []
        selection = [commands.MessageRange(*message, 1) for message in [*selected, (1, HEADER_BYTES, 0)]]
        expected = len(selected) if uid in self.model.ready else Rejection.NO_QUEUE
        for message in selected:
            self.model.ready[uid].remove(message)
        assert self.send(
            commands.message_op(REQUEST_ID, uid, commands.MessageAction.DELETE, 0, selection)
        ) == [expected]

    @rule(uid=st.sampled_from(UIDS), counts_bytes=st.booleans(), entries_max=st.integers(1, 9))
    def change(self, uid: int, counts_bytes: bool, entries_max: int) -> None:
        """Limits that are never reached: all messages are backfilled, some of them now, and none may move."""
        arguments = {"x-max-length-bytes": 1 << 40} if counts_bytes else {"x-message-ttl": 10**9}
        command = commands.change_queue(REQUEST_ID, uid, self.driver.index + 1, encode_table(arguments))
        assert self.send(command) == [None if uid in self.model.ready else Rejection.NO_QUEUE]
        if uid in self.driver.machine.backfill_pending:
            self.send(self.driver.backfill_command(uid, entries_max))

    @rule(uid=st.sampled_from(UIDS), if_unused=st.booleans(), if_empty=st.booleans())
    def delete(self, uid: int, if_unused: bool, if_empty: bool) -> None:
        self.drain()
        expected: int | bytes | Rejection = 0
        if uid in self.model.expired:
            self.model.expired.remove(uid)
        elif uid not in self.model.ready:
            expected = Rejection.NO_QUEUE
        elif if_unused and self.model.attached(uid):
            expected = Rejection.IN_USE
        elif if_empty and self.waiting(uid):
            expected = Rejection.NOT_EMPTY
        else:
            held = sum(len(each.held) for each in self.model.subscriptions.values() if each.uid == uid)
            expected = Removal(self.waiting(uid), len(self.model.ready[uid]) + held).as_reply(NEWEST)
            self.model.drop(uid)
        assert self.send(commands.delete_queue(REQUEST_ID, uid, if_unused=if_unused, if_empty=if_empty)) == [
            expected
        ]

    @rule(origin=st.sampled_from(NODES), session=st.integers(0, 2))
    def end(self, origin: int, session: int) -> None:
        """Session 0: the whole node."""
        subscriptions = self.model.subscriptions
        self.drain()
        keys = [
            key for key in subscriptions if key[0] == origin and session in (0, subscriptions[key].session)
        ]
        lost = {subscriptions[key].uid for key in keys if subscriptions[key].attached}
        self.model.end(keys, self.auto_delete & lost)
        if session:
            assert self.send(commands.close_session(REQUEST_ID, session), origin=origin) == [None]
        else:
            self.check_effects(self.driver.origin_gone(origin))

    @rule()
    def restart(self) -> None:
        """Node 1 starts again from its store; then both nodes must still agree."""
        self.driver.checkpoint()
        self.driver.machines[1] = self.driver.restored()
        assert self.driver.machine.checkpoint(full=False) == []

    @rule(uid=st.sampled_from(UIDS))
    def detach_all(self, uid: int) -> None:
        """What is returned then stays in the queue."""
        for key, subscription in list(self.model.subscriptions.items()):
            if subscription.uid == uid and subscription.attached:
                self.detach(*key)

    def checkpoint(self) -> None:
        self.driver.checkpoint()
        restored = self.driver.restored()
        assert state_bytes(restored) == state_bytes(self.driver.machine)
        assert restored.live() == self.driver.machine.live()
        assert work_of(restored) == work_of(self.driver.machine)
        assert restored.checkpoint(full=True) == sorted(self.driver.store.items())

    @rule()
    def full_checkpoint(self) -> None:
        rows = self.driver.machine.checkpoint(full=True)
        self.driver.store = {key: value for key, value in rows if value is not None}

    def ahead(self, uid: int) -> int:
        """Read-ahead messages. The model has them there, and the machine counts them as ready."""
        return read_ahead_count(self.driver.machine._queues[uid].consumers.reading_ahead.values())

    def waiting(self, uid: int) -> int:
        """Messages that no client has."""
        return len(self.model.ready[uid]) + self.ahead(uid)

    def drain(self) -> None:
        """Finish deferred assignments, so that the model knows what is ready before the next command."""
        while self.driver.machine.leader_tasks().unfinished:
            self.send(commands.tick())

    def send(self, *batch: Parts, origin: int = 1, getting: bool = False) -> list[Any]:
        data = bytes(HEADER_BYTES) + b"".join(b"".join(parts) for parts in batch)
        effects = self.driver.run_everywhere(data, origin)
        self.check_effects(effects, working=not getting)
        return [effect.value for effect in effects[origin] if isinstance(effect, Reply)]

    def check_effects(self, effects: dict[int, list[Any]], *, working: bool = True) -> None:
        turns = {uid: self.model.in_turn(uid) for uid in self.model.ready}
        taken: Counter[int] = Counter()
        for node in NODES:
            for effect in effects[node]:
                if isinstance(effect, Deliver):
                    subscription = self.model.subscriptions[node, effect.consumer]
                    assert subscription.uid not in self.model.paused
                    order = []
                    for index, offset, first, count, first_id, redelivery in effect.slices:
                        messages = [(index, offset, first + n) for n in range(count)]
                        self.model.deliver((node, effect.consumer), first_id, messages, bool(redelivery))
                        order += messages
                    places = [turns[subscription.uid].index(message) for message in order]
                    assert places == sorted(places)  # FIFO for each consumer
                    assert subscription.attached
                    known = self.driver.machine._queues[subscription.uid].consumers.by_key[
                        node, effect.consumer
                    ]
                    assert len(subscription.held) <= subscription.window + known.read_ahead
                    taken[subscription.uid] += len(order)
                elif isinstance(effect, Cancelled):
                    assert (node, effect.consumer) not in self.model.subscriptions
        for uid, turn in turns.items():  # what went is what was first
            assert self.model.in_turn(uid) == turn[taken[uid] :]
        if working:
            self.check_progress()

    def check_progress(self) -> None:
        if not self.driver.machine.leader_tasks().unfinished:
            for uid, ready in self.model.ready.items():
                assert (
                    not ready
                    or uid in self.model.paused
                    or all(
                        len(subscription.held) >= subscription.window
                        for subscription in self.model.attached(uid)
                    )
                )

    @invariant()
    def agrees(self) -> None:
        if not hasattr(self, "driver"):
            return
        self.steps += 1
        if not self.steps % self.checkpoint_every:
            self.checkpoint()
        machine, model = self.driver.machine, self.model
        assert sorted(machine.queue_uids()) == sorted(model.ready)
        assert machine.leader_tasks().expired == sorted(model.expired)
        assert dict(machine.live()) == dict(model.live())
        for uid, ready in model.ready.items():
            held = sum(
                len(subscription.held)
                for subscription in model.subscriptions.values()
                if subscription.uid == uid
            )
            ahead = self.ahead(uid)
            assert machine.counts(uid) == (len(ready) + ahead, held - ahead, len(model.attached(uid)))
            seen = [each for step in machine.browse(uid, MessageState.READY, START_POSITION) for each in step]
            found = [cursor_after(each, at)[3:] for each in seen for at in range(each.messages)]
            assert found == model.in_turn(uid)
        assert state_bytes(machine) == state_bytes(self.driver.machines[2])


TestQueueRules = QueueRules.TestCase
TestQueueRules.settings = settings(
    max_examples=int(os.environ.get("QUEUE_EXAMPLES", examples(120))), stateful_step_count=40
)
