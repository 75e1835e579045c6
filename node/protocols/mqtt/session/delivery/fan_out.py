"""Hands messages to the clean sessions of this node that have subscribed to their topic.

The messages of one turn that have the same subscribers are gathered into a run, whichever clients have sent them, and
whatever their topics are (ADR 91). Runs leave in the order in which they were opened. A sender joins no run that is
older than its last one, so its messages keep their order.

Each subscriber costs a write to its socket, and a turn must stay far below Raft's timeouts. So a large fan-out is
spread over several turns, and later messages wait behind it. Without the metadata lease all of them wait: a subscriber
may have lost its permission to read.
"""

from collections import deque
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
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
"""Up to this size, messages are joined into a run, which costs each subscriber one write."""
PENDING_BYTES_MAX: Final = 64 << 20
"""Beyond this, messages at QoS 0 from other nodes are dropped, unless their vhost is within its share. Publishers of
this node are slowed down instead."""
_new: Final = tuple.__new__  # makes a named tuple in a third of the time


class Subscriber(Protocol):
    """The backlog of a clean session."""

    @property
    def session(self) -> ClientSession: ...

    def send(
        self,
        header: Header,
        payloads: list[bytes],
        size_bytes: int,
        options: Subscription | Options,
        topics: Sequence[str],
    ) -> None: ...


class Sender(Protocol):
    """A client that publishes.

    Attributes:
        subscriber: what stands for it in the filters of this node, if it is a clean session that has subscribed.
        last_run: the number of the last run that it has joined.
    """

    subscriber: Subscriber | None
    last_run: int

    def charge(self, size_bytes: int) -> None: ...

    def release(self, size_bytes: int) -> None: ...


Subscribers = Iterable[tuple[Subscriber, "Subscription | Options"]]
Matches = Sequence[Mapping[Subscriber, Subscription]]
"""The subscribers of each filter that matches a topic."""


class Way(NamedTuple):
    """Where a sender's messages with one header go, until a filter of this node changes. It keeps no subscriber alive.

    Args:
        key: equal for the messages that may share a run. None: they share none, and are sent at once.
    """

    key: Hashable
    vhost: str
    filters_version: int


@dataclass(slots=True)
class _GatheredRun:
    number: int
    way: Way
    subscribers: Subscribers
    header: Header
    payloads: list[bytes]
    topics: list[str]
    size_bytes: int


class _PendingRun(NamedTuple):
    vhost: str
    header: Header
    payloads: list[bytes]
    size_bytes: int
    sender: Sender | None
    steps: Iterator[Subscribers]


class FanOut:
    """Attributes:
    sent: runs in this turn, counted for each subscriber.
    gathered: what leaves in this turn, by the key of its way. It is older than all that is pending.
    last_run: as for a `Sender`, for the messages of the inbox.
    pending: what the next turns go on with.
    """

    __slots__ = (
        "_budget",
        "_context",
        "_counters",
        "_filters_version",
        "_finished_count",
        "_finished_signals",
        "_gathered_count",
        "_lease",
        "_run_count",
        "_socket_count",
        "gathered",
        "last_run",
        "pending",
        "sent",
    )

    def __init__(self, context: SessionContext, counters: MqttCounters) -> None:
        self._context = context
        self._counters = counters
        self._lease = context.node.lease
        self.gathered: dict[Hashable, _GatheredRun] = {}
        self.last_run = self._run_count = self._filters_version = 0
        self._gathered_count = 0  # subscribers of the gathered runs
        self._socket_count = 0  # that get a message in this turn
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
        sender: Sender | None,
    ) -> bool:
        """Returns whether the topic has a subscriber here."""
        matched = self._context.topics.local_matches(vhost, header.topic)
        if not matched:
            return False
        way = self._way_to(matched, vhost, header, sender)
        if self.gather(way, header, payloads, size_bytes, sender, matched):
            return True
        if sender is None and not header.qos and self._is_full(vhost, size_bytes):
            self._counters.dropped += len(payloads) * sum(map(len, matched))
        else:
            if sender is None:
                self._budget.add(vhost, Tenant(vhost), size_bytes)
            else:
                sender.charge(size_bytes)
            steps = self._subscriber_chunks(vhost, header.topic, sender)
            self._append(_PendingRun(vhost, header, payloads, size_bytes, sender, steps))
        return True

    def way_of(self, vhost: str, header: Header, sender: Sender) -> Way | None:
        """None: the topic has no subscriber here."""
        matched = self._context.topics.local_matches(vhost, header.topic)
        return self._way_to(matched, vhost, header, sender) if matched else None

    def _way_to(self, matched: Matches, vhost: str, header: Header, sender: Sender | None) -> Way:
        """Three kinds of messages share no run.

        The last retained value of a topic must be the last to arrive, whoever has sent it. A topic with `$` may be
        reserved. A sender that is a subscriber too may have No Local, or else gets its message before the PUBACK.
        """
        own = None if sender is None else sender.subscriber
        if header.retain or header.topic[0] == "$" or (own and any(own in each for each in matched)):
            return _new(Way, (None, vhost, self._filters_version))
        key = (id(matched[0]) if len(matched) == 1 else tuple(map(id, matched)), *header[1:])
        run = self.gathered.get(key)
        return _new(Way, (key, vhost, self._filters_version)) if run is None else run.way  # permits share it

    def gather(  # noqa: PLR0917 - called for each message: no keywords
        self,
        way: Way,
        header: Header,
        payloads: list[bytes],
        size_bytes: int,
        sender: Sender | None,
        matched: Matches = (),
    ) -> bool:
        """Let messages leave in this turn. False: they cannot, or the way is out of date.

        `matched` saves a look-up, if the caller has it.
        """
        key, vhost, filters_version = way
        if self.pending or filters_version != self._filters_version or not self._lease.is_valid:
            return False
        run, origin = self.gathered.get(key), sender or self
        if (
            run is not None
            and origin.last_run <= run.number
            and run.size_bytes + size_bytes <= JOINED_BYTES_MAX
        ):
            origin.last_run = run.number
            run.payloads += payloads
            run.topics += [header.topic] * len(payloads)
            run.size_bytes += size_bytes
            return True
        matched = matched or self._context.topics.local_matches(vhost, header.topic)
        of_one_filter = matched[0].items() if len(matched) == 1 else None
        count = sum(map(len, matched)) if of_one_filter is None else len(of_one_filter)
        is_shared = key is not None and size_bytes < JOINED_BYTES_MAX
        if run is not None or not is_shared or self._gathered_count + count > STEP_SUBSCRIBERS:
            self.send_gathered()
        if count > STEP_SUBSCRIBERS or not self._may_send_this_turn():
            return False
        self.sent += count
        subscribers = of_one_filter or _merge_subscribers(matched, sender).items()
        if is_shared:
            self._gathered_count += count
            origin.last_run = self._run_count = self._run_count + 1
            topics = [header.topic] * len(payloads)
            run = _GatheredRun(self._run_count, way, subscribers, header, payloads[:], topics, size_bytes)
            self.gathered[key] = run
            self._touch(subscribers)
        else:
            self._send(subscribers, header, payloads, size_bytes, sender)
        return True

    def _touch(self, subscribers: Subscribers) -> None:
        """Their sockets are written before those of the senders."""
        dirty = self._context.dirty
        dirty_count = len(dirty)
        for subscriber, _ in subscribers:
            dirty[subscriber.session.conn] = subscriber.session
        self._socket_count += len(dirty) - dirty_count

    def before_filters_change(self) -> None:
        """Call this before a filter of this node's clean sessions changes: runs and ways know their subscribers."""
        self.send_gathered()
        self._filters_version += 1
        self._context.topics.forget_matches()

    def send_gathered(self) -> None:
        """A gathered run has no subscriber among its senders, so No Local does not concern it."""
        runs, self.gathered, self._gathered_count = self.gathered, {}, 0
        for run in runs.values():
            topics = run.topics if run.topics.count(run.header.topic) < len(run.topics) else ()
            self._send(run.subscribers, run.header, run.payloads, run.size_bytes, None, topics=topics)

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

    def _subscriber_chunks(self, vhost: str, topic: str, sender: Sender | None) -> Iterator[Subscribers]:
        """Lists the subscribers only in the message's turn: the list may be far larger than the message."""
        matched = self._context.topics.local_matches(vhost, topic)
        subscribers = list((matched[0] if len(matched) == 1 else _merge_subscribers(matched, sender)).items())
        for at in range(0, len(subscribers), STEP_SUBSCRIBERS):
            yield subscribers[at : at + STEP_SUBSCRIBERS]

    def await_pending(self, script: Task) -> Script:
        """Wait until the subscribers have all that is pending now."""
        self.send_gathered()
        if self.pending:
            yield from script.wait(
                self._finished_signals.setdefault(self._finished_count + len(self.pending), Signal())
            )

    def step(self) -> None:
        """Go on as far as this turn allows, and begin the next turn."""
        self.send_gathered()
        while self.pending and self._may_send_this_turn():
            vhost, header, payloads, size_bytes, sender, steps = self.pending[0]
            if (subscribers := next(steps, None)) is not None:
                self.sent += STEP_SUBSCRIBERS
                self._send(subscribers, header, payloads, size_bytes, sender)
                continue
            self.pending.popleft()
            self._finished_count += 1
            if sender is None:
                self._budget.add(vhost, Tenant(vhost), -size_bytes)
            else:
                sender.release(size_bytes)
            if finished := self._finished_signals.pop(self._finished_count, None):
                finished.fire()
        self.sent = self._socket_count = 0

    def _may_send_this_turn(self) -> bool:
        if not self._lease.is_valid:
            return False
        return not self.sent or (self.sent < TURN_RUNS_MAX and self._socket_count < TURN_SOCKETS_MAX)

    def _send(
        self,
        subscribers: Subscribers,
        header: Header,
        payloads: list[bytes],
        size_bytes: int,
        sender: Sender | None,
        *,
        topics: Sequence[str] = (),
    ) -> None:
        context, own = self._context, sender and sender.subscriber
        dirty_count = len(context.dirty)
        for subscriber, options in subscribers:
            if not (options.no_local and subscriber is own):
                try:
                    subscriber.send(header, payloads, size_bytes, options, topics)
                except Exception as error:  # noqa: BLE001 - it is neither the sender's fault nor the other subscribers'
                    context.faults.contain(subscriber.session, error)
        self._socket_count += len(context.dirty) - dirty_count


def _merge_subscribers(
    matched: Matches, sender: Sender | None
) -> Mapping[Subscriber, Subscription | Options]:
    subscribers: dict[Subscriber, Subscription | Options] = {}
    own = sender and sender.subscriber
    for each in matched:
        for subscriber, subscription in each.items():
            if not (subscription.no_local and subscriber is own):
                other = subscribers.get(subscriber)
                subscribers[subscriber] = subscription if other is None else merged(other, subscription)
    return subscribers
