"""This module sends dead letters from the queue that gave them up to their next queues.

Messages that somebody moves to another queue go the same way. They are never dropped.

The node that leads the group of the old queue does this. It reads the letters from the queue machine, routes them by
its own topology, and submits them with their numbers to the groups of their new queues. When all of these have the
letters, it tells the old queue (`dead_letters_done`). After a change of leader, or when a stream begins anew, it
sends all letters again that the old queue still has. The new queues know the numbers, so each letter counts once.
"""

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from cluster.ports import LostEntry, RepairPending
from cluster.types import METADATA_GROUP
from node.broker.effects import Overflowed
from node.broker.events import is_event_exchange
from node.broker.exchanges.routable import DecodedMessage
from node.broker.queues import commands
from node.broker.queues.commands import MessageOptions
from node.broker.queues.death_headers import is_cycle, moved, routing_keys_of, with_death_headers
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.limits import NAME_BYTES_MAX
from node.message import codec
from node.message.records import Record, joined_record, pack_record, parts_of, read_record
from node.session.publishing.route_cache import PlanCache, RoutePlan, options_for

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from node.broker.metadata.records import QueueRecord
    from node.broker.queues.state.dead_letter_outbox import DeadLetter
    from node.session.context import SessionContext

    Letters = Iterable[tuple[int, DeadLetter]]
    """The letters of one queue, each with the number of its first message."""

OPEN_MAX = 512
"""Most letters of a queue that are under way at once. Their new queues must remember so many numbers."""
OPEN_BYTES_MAX = 4 << 20
"""When so many bytes of letters of a queue are under way, no more letters are sent."""
PROPERTIES_WEIGHT = 8
"""A byte of properties counts so many times for that bound, because it is decoded and encoded again."""
RETRY_MS = 1000
"""If no queue takes a letter that must not get lost, it is tried again after this time."""


KEPT_MAX = 1024
"""An outlet remembers what becomes of so many kinds of messages. Most dead letters of a queue are alike."""
KEPT_BYTES_MAX = 4096
"""Messages with longer properties are not remembered, because the properties are kept twice."""


def _sayable(name: str) -> str:
    """Cut a name to the length that fits into a message. The arguments of a queue may have longer names."""
    encoded = name.encode("utf-8", "surrogateescape")
    return name if len(encoded) <= NAME_BYTES_MAX else encoded[:NAME_BYTES_MAX].decode("utf-8", "ignore")


class Arrival(NamedTuple):
    """How messages came into the queue that gives them up.

    Args:
        is_dead_letter: as dead letters of another queue.
        bcc: with these BCC keys; see `MessageOptions`.
    """

    is_dead_letter: bool
    bcc: bytes


class Prepared(NamedTuple):
    """What becomes of dead letters that differ only in their bodies.

    Args:
        plan: the queues to which they go. There may be none.
        priority: the priority of the letters.
        ttl_ms: their own time to live, -1: none. Only messages that are moved can have one.
        bcc: the BCC keys that they keep; see `MessageOptions`.
        head: their new exchange and routing key, as in a packed message.
        properties: their new properties, encoded.
        is_lasting: False: chance decides the way, so the next letter may go to other queues.
    """

    plan: RoutePlan
    priority: int
    ttl_ms: int
    bcc: bytes
    head: bytes
    properties: bytes
    is_lasting: bool


class DeadLetterBatch:
    """Consecutive letters that go the same way. The parcel waits for the answers of the groups that take them."""

    session = None

    def __init__(
        self,
        outlet: "DeadLetterForwarder",
        first: int,
        plan: RoutePlan,
        asks: tuple[int, int, bytes] = (0, -1, b""),
        *,
        is_moved: bool = False,
    ) -> None:
        """Args: asks: priority, time to live and BCC keys."""
        self.outlet = outlet
        self.first = self.last = first
        self.plan = plan
        self.asks = asks
        self.is_moved = is_moved
        self.packed: list[bytes] = []
        self.size_bytes = 0
        self.awaited = 0
        self.is_refused = False
        self.is_void = False  # True: its letters are sent again, so answers do not matter

    def add(self, packed: bytes, properties_bytes: int) -> None:
        """Add a letter."""
        self.last = self.first + len(self.packed)
        self.packed.append(packed)
        self.size_bytes += len(packed) + (PROPERTIES_WEIGHT - 1) * properties_bytes

    def answered(self, value: object) -> None:
        """Count the answer of a group: it has taken the letters, or one of its queues is full."""
        self.awaited -= 1
        # A queue that has just been deleted takes nothing. What somebody moves there must not get lost.
        self.is_refused = self.is_refused or isinstance(value, Overflowed) or (self.is_moved and bool(value))
        if not self.awaited and not self.is_void:
            self.outlet.settle()

    def expired(self) -> None:
        """Never called, because letters have no deadline."""
        raise AssertionError

    def abandoned(self) -> None:
        """Send all letters again, because the stream to a group has begun anew."""
        if not self.is_void:
            self.outlet.restart()


class MetadataWait:
    """Waits until the topology of this node is as new as some letters. Until then, a queue for them may be unknown."""

    session = None

    def __init__(self, outlet: "DeadLetterForwarder", last: int) -> None:
        self._outlet = outlet
        self._last = last

    def answered(self, _value: object) -> None:
        """The topology is as new as the letters now."""
        self._outlet.is_current(self._last)

    def expired(self) -> None:
        """Never called: there is no deadline, because a slow cluster is no reason to drop a letter."""
        raise AssertionError

    def abandoned(self) -> None:
        """Let the outlet ask again."""
        self._outlet.is_current(0)


class DeadLetterForwarder:
    """Sends the letters of one queue. This node leads the group of the queue."""

    def __init__(self, context: "SessionContext", group: int, uid: int) -> None:
        self._context = context
        self._group = group
        self._uid = uid
        self._sent = 0  # number of the newest letter that was sent
        self._open: deque[DeadLetterBatch] = deque()
        self._open_bytes = 0
        self._current = 0  # the topology of this node is as new as the letters up to this number
        self._is_asking = False  # True: a `MetadataWait` waits
        self._retry_ms = 0
        self._plans = PlanCache()
        self._version = -1
        self._kept: dict[tuple[bytes, bytes, DeathReason, int, Arrival, int], Prepared] = {}

    def restart(self) -> None:
        """Forget the letters that are under way. They are sent again, and count once."""
        for parcel in self._open:
            parcel.is_void = True
        self._open.clear()
        self._open_bytes = self._sent = 0

    def forward(self, letters: "Letters") -> None:
        """Send the letters that were not sent yet, as far as the bounds allow."""
        node = self._context.node
        if node.now_ms() < self._retry_ms:
            return
        record = node.metadata.topology.queue_by_uid(self._uid)
        low = 0
        for first, letter in letters:
            low = low or first
            last = first + letter.run[3] - 1
            if last <= self._sent:
                continue
            if record is None or not (letter.target or record.settings.dead_letters):
                # Either the queue or its dead letter exchange is gone, and the group will soon drop the letters. Or the
                # exchange is new, and this node will soon hear of it.
                return
            if not self._send(record, letter, max(first, self._sent + 1), first, low):
                return

    def _send(self, record: "QueueRecord", letter: "DeadLetter", number: int, first: int, low: int) -> bool:
        """Send the messages of a run, from letter `number` on. Returns whether more letters can be sent now."""
        index, command_offset, first_record, count = letter.run[:4]
        try:
            data = self._context.node.entry_data(self._group, index)
        except RepairPending:
            return False  # the next tick tries again
        except LostEntry:
            lost = DeadLetterBatch(self, number, RoutePlan(()))
            lost.last = first + count - 1
            self._submit(lost, low)
            return True
        start, _ = commands.enqueue_layout(data, command_offset)
        arrival = Arrival(
            commands.is_dead_letter(data, command_offset), commands.bcc_of(data, command_offset)
        )
        offset = codec.skip(data, start, first_record + number - first)
        parcel: DeadLetterBatch | None = None
        more = True
        while more and number < first + count:
            if number - low >= OPEN_MAX or self._is_full(parcel):
                more = False
                break
            prepared, packed, offset = self._prepared(record, letter, data, offset, arrival)
            plan, asks = prepared.plan, (prepared.priority, prepared.ttl_ms, prepared.bcc)
            if not plan.groups and not self._may_drop(record, letter, number, first + count - 1):
                more = False
                break
            if letter.target and not plan.groups:
                plan = self._plans.to([record])  # its target is gone, so it goes back to its queue
            if parcel is None or parcel.plan is not plan or parcel.asks != asks:
                self._submit(parcel, low)
                parcel = DeadLetterBatch(self, number, plan, asks, is_moved=letter.target > 0)
            parcel.add(packed, len(prepared.properties) + len(prepared.bcc))
            number += 1
        self._submit(parcel, low)
        return more

    def _is_full(self, parcel: DeadLetterBatch | None) -> bool:
        return self._open_bytes + (parcel.size_bytes if parcel is not None else 0) >= OPEN_BYTES_MAX

    def _may_drop(self, record: "QueueRecord", letter: "DeadLetter", number: int, last: int) -> bool:
        """Whether to give up the way of letter `number` now, because no queue takes it. If not, it is tried later."""
        node = self._context.node
        if record.settings.keeps_dead_letters and not letter.target:
            self._retry_ms = node.now_ms() + RETRY_MS
            return False
        if number > self._current and not self._is_asking:
            # Somebody may have made a binding on another node, and this node has not heard of it yet.
            self._is_asking = True
            request_id = self._context.requests.issue(
                MetadataWait(self, last), METADATA_GROUP, has_deadline=False
            )
            node.barrier(request_id)
        return number <= self._current

    def is_current(self, last: int) -> None:
        """Note that the topology is as new as the letters up to `last`. 0: nobody knows, so ask again."""
        self._is_asking = False
        self._current = max(self._current, last)

    def _prepared(
        self, record: "QueueRecord", letter: "DeadLetter", data: bytes, offset: int, arrival: Arrival
    ) -> tuple[Prepared, bytes, int]:
        """Return what becomes of the message at `offset`, its new packed form, and the offset after the message."""
        version = self._context.node.metadata.routes_version
        if version != self._version or len(self._kept) >= KEPT_MAX:
            self._kept.clear()
            self._plans.known(version)
            self._version = version
        head, properties, body, end = parts_of(data, offset)
        key = (head, properties, letter.reason, letter.ts // 1000, arrival, letter.target)
        prepared = self._kept.get(key)
        if prepared is None:
            message, _ = read_record(data, offset)
            prepare = self._prepare_moved if letter.target else self._prepare
            prepared = prepare(record, letter, message, arrival)
            if prepared.is_lasting and len(properties) + len(arrival.bcc) <= KEPT_BYTES_MAX:
                self._kept[key] = prepared
        return prepared, joined_record(prepared.head, prepared.properties, body), end

    def _prepare(
        self, record: "QueueRecord", letter: "DeadLetter", message: Record, arrival: Arrival
    ) -> Prepared:
        """Work out the next queues of a dead message, and its new properties."""
        node = self._context.node
        settings = record.settings
        exchange, own_key = settings.dead_letter_exchange or "", settings.dead_letter_routing_key
        before = message.properties
        came_by = routing_keys_of(message.routing_key, before)
        bcc = arrival.bcc if own_key is None else b""
        keys = [own_key] if own_key is not None else came_by + commands.unpack_keys(bcc)
        properties = with_death_headers(
            before,
            letter,
            queue=record.name,
            exchange=message.exchange,
            routing_keys=came_by,
            is_dead_letter=arrival.is_dead_letter,
            has_key=own_key is not None,
        )
        view = DecodedMessage(properties, node.random_bytes)
        if is_event_exchange(record.vhost, exchange):
            reached = None
        elif len(keys) == 1:
            reached = node.metadata.topology.route(record.vhost, exchange, keys[0], view)
        else:  # one walk for all keys, as for a publish: CC may have thousands
            reached = node.metadata.topology.route_all(
                record.vhost, exchange, list(dict.fromkeys(keys)), view
            )
        found = [target for target in reached or () if not is_cycle(target.name, properties)]
        for target in found:
            self._context.queue_creator.ensure(target)
        packed = pack_record(_sayable(exchange), _sayable(keys[0]), properties, b"")
        head, encoded, _, _ = parts_of(packed, 0)
        plan = self._plans.to(found)
        return Prepared(plan, properties.priority or 0, -1, bcc, head, encoded, is_lasting=not view.is_drawn)

    def _prepare_moved(
        self, record: "QueueRecord", letter: "DeadLetter", message: Record, arrival: Arrival
    ) -> Prepared:
        """Work out how a message looks in the queue to which somebody sends it."""
        properties, (exchange, key) = moved(
            message.properties,
            queue=record.name,
            is_dead_letter=arrival.is_dead_letter,
            route=(message.exchange, message.routing_key),
            is_redriven=letter.reason == DeathReason.REDRIVEN,
        )
        target = self._context.node.metadata.topology.queue_by_uid(letter.target)
        if target is not None:
            self._context.queue_creator.ensure(target)
        head, encoded, _, _ = parts_of(pack_record(exchange, key, properties, b""), 0)
        plan = self._plans.to([target] if target is not None else [])
        ttl_ms = int(properties.expiration) if properties.expiration else -1
        return Prepared(
            plan, properties.priority or 0, ttl_ms, arrival.bcc, head, encoded, is_lasting=target is not None
        )

    def _submit(self, parcel: DeadLetterBatch | None, low: int) -> None:
        if parcel is None:
            return
        self._open.append(parcel)
        self._open_bytes += parcel.size_bytes
        self._sent = parcel.last
        plan = parcel.plan
        parcel.awaited = len(plan.groups)
        priority, ttl_ms, bcc = parcel.asks
        options = MessageOptions(
            priority, ttl_ms, source_uid=self._uid, source_low=low, source_seq=parcel.first, bcc=bcc
        )
        options = options_for(self._context.node, plan.groups, options)
        count = len(parcel.packed)
        for group, targets in zip(plan.groups, plan.targets, strict=True):
            request_id = self._context.requests.issue(parcel, group, has_deadline=False)
            command = commands.enqueue_with(request_id, targets, count, parcel.packed, options)
            self._context.node.submit(group, command)
        parcel.packed = []
        if not plan.groups:
            self.settle()

    def settle(self) -> None:
        """Tell the old queue which letters have arrived, in order."""
        last = 0
        while self._open and not self._open[0].awaited:
            parcel = self._open[0]
            if parcel.is_refused and (parcel.is_moved or self._keeps_letters()):
                self.restart()
                self._retry_ms = self._context.node.now_ms() + RETRY_MS
                break
            last = parcel.last
            self._open_bytes -= parcel.size_bytes
            self._open.popleft()
        if last:
            self._context.node.submit(self._group, commands.dead_letters_done(self._uid, last))

    def _keeps_letters(self) -> bool:
        record = self._context.node.metadata.topology.queue_by_uid(self._uid)
        return record is not None and record.settings.keeps_dead_letters


class DeadLetterForwarders:
    """The outlets of this node: one for each queue that has dead letters, if this node leads its group."""

    def __init__(self, context: "SessionContext") -> None:
        self._context = context
        self._by_group: dict[int, dict[int, DeadLetterForwarder]] = {}

    def forward(self, group: int, letters: "Mapping[int, Letters]") -> None:
        """Send the letters of a group. `letters` has them all, by the uid of their queue."""
        known = self._by_group.get(group, {})
        kept = {uid: known.get(uid) or DeadLetterForwarder(self._context, group, uid) for uid in letters}
        self._by_group[group] = kept
        if not self._context.metadata_sync.need():
            return  # the next tick tries again
        for uid, outlet in kept.items():
            outlet.forward(letters[uid])

    def leave(self, group: int) -> None:
        """Forget the outlets of a group: another node leads it now, or none of its queues has letters."""
        for outlet in self._by_group.pop(group, {}).values():
            outlet.restart()

    @property
    def groups(self) -> list[int]:
        """The groups that have outlets."""
        return list(self._by_group)
