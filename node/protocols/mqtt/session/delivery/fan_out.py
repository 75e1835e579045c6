"""Hands messages to the clean sessions of this node that have subscribed to their topic.

Each subscriber costs a write to its socket, and a turn must stay far below Raft's timeouts. So a large fan-out is
spread over several turns, and later messages wait behind it. Without the metadata lease all of them wait: a subscriber
may have lost its permission to read.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, Protocol

from node.broker.effects import Inbound
from node.broker.topics.subscriptions import Subscription
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.records import unpack_records
from node.protocols.mqtt.session.counters import MqttCounters
from node.protocols.mqtt.session.delivery.options import Options, merged, size_of
from node.session.clients.client import ClientSession
from node.session.context import SessionContext
from node.session.flow_control.budget import Budget, Tenant
from node.session.pending_requests import Script, Signal, Task

TURN_RUNS_MAX: Final = 16_000
"""Runs that are handed to subscribers in one turn."""
TURN_SOCKETS_MAX: Final = 2_000
"""Sockets that get them."""
STEP_SUBSCRIBERS: Final = 500
"""Between two checks of those bounds."""
JOINED_BYTES_MAX: Final = 16 << 10
"""Up to this size, waiting messages with one header and sender become a run, which costs each subscriber one write."""
PENDING_BYTES_MAX: Final = 64 << 20
"""Beyond this, messages at QoS 0 from other nodes are dropped, unless their vhost is within its share. Publishers of
this node are slowed down instead."""


class Subscriber(Protocol):
    """The backlog of a clean session."""

    @property
    def session(self) -> ClientSession: ...

    def send(
        self, header: Header, payloads: list[bytes], size_bytes: int, options: Subscription | Options
    ) -> None: ...


Subscribers = Iterable[tuple[Subscriber, "Subscription | Options"]]


class _PendingRun(NamedTuple):
    vhost: str
    header: Header
    payloads: list[bytes]
    size_bytes: int
    sender: ClientSession | None
    steps: Iterator[Subscribers]


class FanOut:
    """Attributes: sent: runs in this turn. pending: what the next turns go on with."""

    __slots__ = (
        "_budget",
        "_context",
        "_counters",
        "_finished_count",
        "_finished_signals",
        "_lease",
        "pending",
        "sent",
    )

    def __init__(self, context: SessionContext, counters: MqttCounters) -> None:
        self._context = context
        self._counters = counters
        self._lease = context.node.lease
        self.pending: deque[_PendingRun] = deque()
        self._budget: Budget[str] = Budget(PENDING_BYTES_MAX, ())  # by vhost
        self.sent = self._finished_count = 0
        self._finished_signals: dict[int, Signal] = {}  # by the count at which each fires

    def receive(self, effect: Inbound) -> None:
        """Deliver what has come to this node's inbox."""
        vhost = self._context.node.metadata.vhosts.name_of(effect.vhost)
        if vhost is not None and vhost in self._context.topics.local:
            for header, payloads in unpack_records(effect.data, effect.offset, effect.count):
                self.deliver(vhost, header, payloads, size_of(header, payloads), None)

    def deliver(
        self,
        vhost: str,
        header: Header,
        payloads: list[bytes],
        size_bytes: int,
        sender: ClientSession | None,
    ) -> bool:
        """Returns whether the topic has a subscriber here."""
        matched = self._context.topics.local_matches(vhost, header.topic)
        if not matched:
            return False
        of_one_filter = matched[0].items() if len(matched) == 1 else None
        count = sum(map(len, matched)) if of_one_filter is None else len(of_one_filter)
        if not self.pending and count <= STEP_SUBSCRIBERS and self._may_send_this_turn():
            self.sent += count
            _send(
                of_one_filter or _merge_subscribers(matched, sender).items(),
                header,
                payloads,
                size_bytes,
                sender,
            )
        elif sender is None and not header.qos and self._is_full(vhost, size_bytes):
            self._counters.dropped += len(payloads) * count
        else:
            if sender is None:
                self._budget.add(vhost, Tenant(vhost), size_bytes)
            else:
                sender.charge(size_bytes)
            steps = self._subscriber_chunks(vhost, header.topic, sender)
            self._append(_PendingRun(vhost, header, payloads, size_bytes, sender, steps))
        return True

    def _append(self, new: _PendingRun) -> None:
        """The first one may have begun, and so takes no more. Nor does one whose end somebody awaits."""
        pending = self.pending
        if len(pending) > 1 and not self._finished_signals:
            last, size_bytes = pending[-1], pending[-1].size_bytes + new.size_bytes
            if last[:2] == new[:2] and last.sender is new.sender and size_bytes <= JOINED_BYTES_MAX:
                new = pending.pop()._replace(payloads=last.payloads + new.payloads, size_bytes=size_bytes)
        pending.append(new)

    def _is_full(self, vhost: str, size_bytes: int) -> bool:
        budget = self._budget
        return budget.size_bytes > budget.bytes_max and not budget.is_within_share(Tenant(vhost), size_bytes)

    def _subscriber_chunks(
        self, vhost: str, topic: str, sender: ClientSession | None
    ) -> Iterator[Subscribers]:
        """Lists the subscribers only in the message's turn: the list may be far larger than the message."""
        matched = self._context.topics.local_matches(vhost, topic)
        subscribers = list((matched[0] if len(matched) == 1 else _merge_subscribers(matched, sender)).items())
        for at in range(0, len(subscribers), STEP_SUBSCRIBERS):
            yield subscribers[at : at + STEP_SUBSCRIBERS]

    def await_pending(self, script: Task) -> Script:
        """Wait until the subscribers have all that is pending now."""
        if self.pending:
            yield from script.wait(
                self._finished_signals.setdefault(self._finished_count + len(self.pending), Signal())
            )

    def step(self) -> None:
        """Go on as far as this turn allows, and begin the next turn."""
        while self.pending and self._may_send_this_turn():
            vhost, header, payloads, size_bytes, sender, steps = self.pending[0]
            if (subscribers := next(steps, None)) is not None:
                self.sent += STEP_SUBSCRIBERS
                _send(subscribers, header, payloads, size_bytes, sender)
                continue
            self.pending.popleft()
            self._finished_count += 1
            if sender is None:
                self._budget.add(vhost, Tenant(vhost), -size_bytes)
            else:
                sender.release(size_bytes)
            if finished := self._finished_signals.pop(self._finished_count, None):
                finished.fire()
        self.sent = 0

    def _may_send_this_turn(self) -> bool:
        if not self._lease.is_valid:
            return False
        return not self.sent or (self.sent < TURN_RUNS_MAX and len(self._context.dirty) < TURN_SOCKETS_MAX)


def _merge_subscribers(
    matched: "Sequence[Mapping[Subscriber, Subscription]]", sender: ClientSession | None
) -> "Mapping[Subscriber, Subscription | Options]":
    subscribers: dict[Subscriber, Subscription | Options] = {}
    for each in matched:
        for subscriber, subscription in each.items():
            if not (subscription.no_local and subscriber.session is sender):
                other = subscribers.get(subscriber)
                subscribers[subscriber] = subscription if other is None else merged(other, subscription)
    return subscribers


def _send(
    subscribers: Subscribers,
    header: Header,
    payloads: list[bytes],
    size_bytes: int,
    sender: ClientSession | None,
) -> None:
    for subscriber, options in subscribers:
        if not (options.no_local and subscriber.session is sender):
            try:
                subscriber.send(header, payloads, size_bytes, options)
            except Exception as error:  # noqa: BLE001 - it is neither the sender's fault nor the other subscribers'
                subscriber.session.context.faults.contain(subscriber.session, error)
