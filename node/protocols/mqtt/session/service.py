"""What the MQTT sessions of a node share: its place in the cluster, the fan-out, and the counters."""

import zlib
from collections import defaultdict
from collections.abc import Callable, Generator, Mapping
from typing import Any, Final, Protocol

from cluster.replication.version import FLOOR
from cluster.types import METADATA_GROUP, transient_owner_of
from node.broker.effects import Inbound, PeerAnnouncement, TakenOver, TakeoverRequested
from node.broker.queues.commands import Parts
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.topics.subscriptions import Subscription
from node.protocols.mqtt.options import MqttOptions
from node.protocols.mqtt.session.counters import MqttCounters
from node.protocols.mqtt.session.delivery import share_readers
from node.protocols.mqtt.session.delivery.backlog_budget import BacklogBudget
from node.protocols.mqtt.session.delivery.fan_out import FanOut
from node.protocols.mqtt.session.refusal import Refusal, taken_over
from node.protocols.mqtt.session.routing_barrier import PAYLOAD_PREFIX, RoutingBarrier
from node.protocols.mqtt.session.silences import PeerSilences
from node.protocols.mqtt.session.subscribing.interest import Interest
from node.protocols.mqtt.session.system_metrics import SystemMetrics
from node.protocols.mqtt.wire.reasons import Reason
from node.session.context import SessionContext
from node.session.control_loop import Service
from node.session.frontend import Frontend
from node.session.pending_requests import Script, Signal, Task
from node.session.topology.request_batcher import RequestBatcher
from node.session.worker import Worker

SESSION_DELETED_TEXT: Final = "an operator has deleted the session"
RETAINED_READS_MAX: Final = 256
"""Of retained messages, in flight. A log entry answers only so much, and the reads beyond that have to be repeated."""


class SessionOwner(Protocol):
    """The connection that has a session, as the node and the HTTP API see it."""

    conn: int
    uid: int
    peer: str
    vhost: str

    @property
    def protocol(self) -> str: ...

    @property
    def filters(self) -> Mapping[str, Subscription]: ...

    @property
    def backlog_counts(self) -> tuple[int, int]: ...

    def leave(self, refusal: Refusal) -> None: ...

    def on_takeover_requested(self, asked: TakeoverRequested) -> None: ...


class RetainedReads:
    """Lets the reads of retained messages take turns, when very many clients subscribe at once."""

    def __init__(self, batcher: RequestBatcher) -> None:
        self._request_batcher = batcher
        self._in_flight = 0
        self._slot_freed = Signal()

    def read(self, script: Task, shard: int, command: Callable[[int], Parts]) -> Generator[None, Any, object]:
        if self._in_flight >= RETAINED_READS_MAX:
            yield from script.wait(self._slot_freed)
        return (yield from script.shield(self._read, shard, command))

    def _read(self, task: Task, shard: int, command: Callable[[int], Parts]) -> Generator[None, Any, object]:
        """A read counts until its reply, also if its client has gone."""
        self._in_flight += 1
        try:
            page = yield from self._request_batcher.ask(task, shard, command)
        except Exception:
            self._end_read()
            raise
        self._end_read()
        return page

    def _end_read(self) -> None:
        self._in_flight -= 1
        while self._slot_freed.waits and self._in_flight < RETAINED_READS_MAX:
            self._slot_freed.fire_first()


class QueueExpiry:
    """Ends the queues of shared subscriptions without members. Persistent sessions count: it needs current metadata."""

    def __init__(self, context: SessionContext) -> None:
        self._context = context
        self._candidate_uids: dict[int, None] = {}
        self._worker = Worker(context.requests)

    def suspect(self, uid: int) -> None:
        """The queue of a shared subscription may have no member. Its shard keeps it if it has a consumer."""
        self._candidate_uids[uid] = None
        self._worker.run(self._expire_all)

    def _expire_all(self, task: Task) -> Script:
        while uids := list(self._candidate_uids):
            yield from task.barrier()
            for uid in uids:
                del self._candidate_uids[uid]
                self._expire(uid)

    def _expire(self, uid: int) -> None:
        node = self._context.node
        record, queue = node.metadata.topology.queue_by_uid(uid), node.metadata.subscribers.queue(uid)
        if record is None or queue is None or self._context.moves.is_moving(uid):
            return
        if not any(
            node.metadata.subscribers.share_member_count(record.vhost, share) for share in queue.filters
        ):
            node.submit(record.group, mqtt_commands.expire_queue(uid))


class MqttService(Service):
    """One for each node. It does nothing until the cluster has had an MQTT client.

    Attributes:
        sessions: those that have asked their home shard for a session, by `ClientSession.id`.
        lines: by vhost, user and client id, the connections that want one session: the signal that resumes each.
        metadata_changed: fires for each change.
        next_turn: a script that waits for it lets other clients go first.
        subscription_count: of the clean sessions of this node.
    """

    def __init__(self, options: MqttOptions, frontend: Frontend) -> None:
        self.options = options
        self.context = context = frontend.context
        self.node = context.node
        self.counters = MqttCounters()
        self.sessions: dict[int, SessionOwner] = {}
        self.lines: dict[tuple[str, str, str], dict[int, Signal]] = {}
        self.subscription_count = 0
        self.interest = Interest(context)
        self.fan_out = FanOut(context, self.counters)
        self.backlog_budget = BacklogBudget(context)
        self.retained_reads = RetainedReads(context.batcher)
        self.silences = PeerSilences(self.node)
        self.queue_expiry = QueueExpiry(context)
        self.system_metrics = SystemMetrics(context, self.sessions.values())
        self.queue_arguments = (
            {"x-max-length": options.session_messages_max} if options.session_messages_max else {}
        )
        self.metadata_changed, self.next_turn = Signal(), Signal()
        self.routing_barrier = RoutingBarrier(context, self.next_turn)
        self.share_readers = share_readers.ShareReaders(context, self.next_turn)
        self._ready_signals: defaultdict[int, Signal] = defaultdict(Signal)  # by group
        frontend.effect_handlers |= {
            PeerAnnouncement: self._on_announced,
            TakeoverRequested: self._on_takeover_requested,
            Inbound: self.fan_out.receive,
            TakenOver: self._on_taken_over,
        }

    # Where things are

    def shard_of(self, vhost: str, name: str = "") -> int:
        """The shard of a client id or a shared subscription. Without a name, that of the vhost's retained messages.

        The metadata has fixed the number of shards, so shards that were added later have none of these.
        """
        key = f"{vhost}\0{name}".encode("utf-8", "surrogateescape")
        return 1 + zlib.crc32(key) % self.node.metadata.subscribers.shard_count

    def is_ready(self, group: int) -> bool:
        """Whether a shard takes this node's commands. One that has just started may not have heard from it yet."""
        return self.node.has_group(group) and self.node.has_version(group, FLOOR)

    def obstacle(self, *shards: int) -> Signal | None:
        """What a client must wait for before it uses these shards; None: nothing. Each asks this first."""
        self.is_active = True
        if not self.interest.join_uid:
            return self.interest.join()
        return next((self._ready_signals[group] for group in shards if not self.is_ready(group)), None)

    # For the node

    def has_pending_work(self) -> bool:
        may_fan_out = self.fan_out.gathered or (self.fan_out.pending and self.node.lease.is_valid)
        return bool(may_fan_out or self.interest.has_changes or self.next_turn.waits)

    def step(self) -> None:
        if self._ready_signals:  # a shard becomes ready only in a turn
            for group in list(filter(self.is_ready, self._ready_signals)):
                self._ready_signals.pop(group).fire()
        if self.next_turn.waits:
            self.next_turn.fire()
        if self.fan_out.sent or self.fan_out.pending or self.fan_out.gathered:
            self.fan_out.step()
        if self.interest.has_changes:
            self.interest.send()

    def on_metadata(self) -> None:
        self.interest.follow_metadata()
        self.metadata_changed.fire()

    def on_contacts(self) -> None:
        self.interest.follow_peers()
        self.routing_barrier.follow_peers()
        self.silences.follow_peers()

    def on_group_reset(self, group: int) -> None:
        """The end of this node's epoch in the metadata has ended its join."""
        if group == METADATA_GROUP:
            self.interest.begin(0)

    def on_proxy_restarted(self, group: int) -> None:
        self.interest.forget(transient_owner_of(group))

    def _on_announced(self, effect: PeerAnnouncement) -> None:
        if effect.payload.startswith(PAYLOAD_PREFIX):
            self.routing_barrier.receive(effect)
        elif effect.payload.startswith(share_readers.PAYLOAD_PREFIX):
            self.share_readers.receive(effect)
        else:
            self.interest.receive(effect)

    def _on_takeover_requested(self, effect: TakeoverRequested) -> None:
        """If the connection is not here, its end is on the way to the shard."""
        if (session := self.sessions.get(effect.connection)) is not None:
            session.on_takeover_requested(effect)

    def _on_taken_over(self, effect: TakenOver) -> None:
        if (session := self.sessions.get(effect.connection)) is not None:
            deleted = Refusal(Reason.ADMINISTRATIVE_ACTION, SESSION_DELETED_TEXT)
            session.leave(deleted if effect.is_deleted else taken_over())
