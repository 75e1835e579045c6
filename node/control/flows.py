"""Feeds the lag control (ADR 43) with the flows of the queues: from this node's replicas, or from their leaders.

A leader tells the gateways that write to a shard about its queues with a backlog, once a tick, on envelopes that leave
anyway. A gateway whose publishers wait for a queue subscribes to it, and then gets its flow without that delay.

What a consumer has not read is in no replica. While there is any, its node tells all others once a tick.
"""

from collections.abc import Iterable, Mapping

from cluster.cluster_time import TICK_MS
from cluster.multiraft.host import Host
from cluster.raft.membership import is_voter
from cluster.replication.envelope import Flows, FlowSubscription, UnreadReport
from cluster.replication.group import Group
from node.broker.effects import QueueFlow
from node.broker.queues.machine import QueueMachine
from node.session.control_loop import ControlLoop
from node.session.flow_control.consumer_lag import FAST_ACKS_PER_S, IDLE_MS, WATCHED_QUEUES_MAX
from node.session.frontend import Frontend

BACKLOG_LINGER_MS = 2 * IDLE_MS
"""A queue is reported for so long after messages have last waited in it. By then no gateway watches it any more."""
FAST_ACKS_PER_TICK = FAST_ACKS_PER_S * TICK_MS // 1000
"""Beyond `WATCHED_QUEUES_MAX` backlogs, a queue is reported only from so many acks in one flow on."""
RESUBSCRIBE_MS = 250
SUBSCRIPTION_MS = 3 * RESUBSCRIBE_MS
SEND_INTERVAL_MS = 4
"""Between two envelopes that are sent only for flows. It is short beside the least target delay."""


class QueueFlows(ControlLoop):
    """Attributes: is_active: publishers wait for a flow, here or at a gateway."""

    def __init__(
        self, host: Host, frontend: Frontend, queues: Mapping[int, QueueMachine], *, changed: Iterable[int]
    ) -> None:
        """`changed`: the groups that have had a turn since the last `tick`."""
        self._changed_groups = changed
        self._directory = host.directory
        self._messenger = messenger = host.messenger
        self._topology = frontend.context.node.metadata.topology
        self._queues = queues
        self._lag_control = frontend.lag_control
        self.is_active = False
        self._has_told_unread = False  # so the peers must also learn that nothing is left
        # As a leader.
        self._report_until_ms: dict[int, int] = {}  # by uid: until when it is reported
        # By shard and gateway: of its stream.
        self._gateway_positions: dict[int, dict[int, tuple[int, int]]] = {}
        # By shard with a backlog: the gateways that wrote lately.
        self._writing_gateways: dict[int, list[int]] = {}
        self._subscribers: dict[int, dict[int, int]] = {}  # by uid and gateway: until when
        # Subscribers for which flows wait for an envelope.
        self._subscribers_with_unsent: dict[int, None] = {}
        self._sent_ms = 0
        # As a gateway.
        self._arrived: list[dict[int, QueueFlow]] = []
        self._last_subscription: tuple[list[int], int] = ([], 0)  # uids, and when
        messenger.on(Flows, self._receive_flows)
        messenger.on(FlowSubscription, self._receive_subscription)
        messenger.on(UnreadReport, self._receive_unread)

    def tick(self) -> bool:
        """Update which queues are under lag control. This node must not be a lazy follower of their shards."""
        now_ms, lag_control = self._directory.clock.now_ms, self._lag_control
        if self._report_until_ms or self._subscribers or self._writing_gateways:
            self._expire(now_ms)
        if lag_control.unread.by_uid or self._has_told_unread:
            self._report_unread_counts()
        if lag_control.unread.elsewhere:
            lag_control.unread.expire_reports(now_ms)
        self.on_turn()
        was_controlling = bool(lag_control.throttled_uids)
        lag_control.tick(now_ms)
        controlled = lag_control.throttled_uids
        for machine in self._queues.values() if controlled or was_controlling else ():
            machine.has_throttled_publishers = any(map(machine.has_queue, controlled))
        if controlled and (
            controlled != self._last_subscription[0] or now_ms - self._last_subscription[1] >= RESUBSCRIBE_MS
        ):
            self._subscribe(controlled, now_ms)
        self.is_active = bool(controlled or self._subscribers)
        return self.is_active

    def on_turn(self) -> None:
        """Pass on which queues have had acks, and how deep they are now."""
        for shard in self._changed_groups:
            if shard in self._queues and (flows := self._queues[shard].take_flows()):
                self._lag_control.observe(flows)
                group = self._directory.groups.get(shard)
                if group is not None and group.outboxes and group.leads:
                    self._send_flows(shard, flows)
        # Only now, after this turn's confirms: a flow has counted their messages already.
        arrived, self._arrived, self.has_more = self._arrived, [], False
        for flows in arrived:
            self._lag_control.observe(flows)
        if self._subscribers_with_unsent and self._directory.clock.now_ms - self._sent_ms >= SEND_INTERVAL_MS:
            self._messenger.release(self._subscribers_with_unsent)
            self._subscribers_with_unsent, self._sent_ms = {}, self._directory.clock.now_ms

    # -- unread deliveries -----------------------------------------------------------------------------

    def _report_unread_counts(self) -> None:
        """Other nodes get no flow of an exclusive queue, so they have no use for its count."""
        unread, counts = self._lag_control.unread, []
        for uid in unread.by_uid:
            record = self._topology.queue_by_uid(uid)
            if record is not None and not record.exclusive and (count := unread.count(uid)):
                counts.append((uid, count))
        for node in self._messenger.peers if counts or self._has_told_unread else ():
            self._messenger.send(node, UnreadReport(tuple(counts)))
        self._has_told_unread = bool(counts)

    def _receive_unread(self, node: int, report: UnreadReport) -> None:
        counts = {row[0]: row[1] for row in report.counts}
        self._lag_control.note_unread(node, counts, self._directory.clock.now_ms)

    # -- as a leader -----------------------------------------------------------------------------------

    def _receive_subscription(self, node: int, subscription: FlowSubscription) -> None:
        for uid in subscription.uids:
            self._subscribers.setdefault(uid, {})[node] = self._directory.clock.now_ms + SUBSCRIPTION_MS
        self.is_active = True

    def _send_flows(self, shard: int, flows: Mapping[int, QueueFlow]) -> None:
        by_node: dict[int, list[tuple[int, ...]]] = {}
        for uid, flow in flows.items():
            has_room = (
                len(self._report_until_ms) < WATCHED_QUEUES_MAX
                or uid in self._report_until_ms
                or flow.settled >= FAST_ACKS_PER_TICK
            )
            if has_room and (flow.waiting or self._lag_control.has_unread(uid)):
                self._report_until_ms[uid] = self._directory.clock.now_ms + BACKLOG_LINGER_MS
            elif uid not in self._report_until_ms and uid not in self._subscribers:
                continue
            receivers = dict.fromkeys(self._subscribers.get(uid, ()))
            self._subscribers_with_unsent |= receivers
            if uid in self._report_until_ms:
                if shard not in self._writing_gateways:
                    self._writing_gateways[shard] = self._find_writers(self._directory.groups[shard])
                receivers |= dict.fromkeys(self._writing_gateways[shard])
            for node in receivers:
                by_node.setdefault(node, []).append((uid, *flow))
        for node, wanted in by_node.items():
            self._messenger.send(node, Flows(shard, tuple(wanted)))

    def _find_writers(self, group: Group) -> list[int]:
        """The gateways whose streams have advanced since the last call."""
        nodes = [node for node in self._messenger.peers if not is_voter(group.configuration, node)]
        positions = {node: group.origins.get(node) for node in nodes}
        previous, self._gateway_positions[group.id] = (
            self._gateway_positions.get(group.id, positions),
            positions,
        )
        return [node for node in nodes if positions[node] != previous.get(node)]

    def _expire(self, now_ms: int) -> None:
        self._writing_gateways.clear()
        self._report_until_ms = _unexpired(self._report_until_ms, now_ms)
        self._subscribers = {
            uid: left for uid, nodes in self._subscribers.items() if (left := _unexpired(nodes, now_ms))
        }

    # -- as a gateway ----------------------------------------------------------------------------------

    def _receive_flows(self, _node: int, message: Flows) -> None:
        if message.group not in self._directory.gateways:
            return
        flows: dict[int, QueueFlow] = {}
        for uid, settled, waiting, is_drained in message.flows:
            earlier = flows[uid].settled if uid in flows else 0
            flows[uid] = QueueFlow(earlier + settled, waiting, bool(is_drained))
        self._arrived.append(flows)
        self.has_more = True

    def _subscribe(self, uids: list[int], now_ms: int) -> None:
        self._last_subscription = (uids, now_ms)
        for uid in uids:
            record = self._topology.queue_by_uid(uid)
            if record is not None and (gateway := self._directory.gateways.get(record.group)):
                self._messenger.send(gateway.leader, FlowSubscription(gateway.id, (uid,)))


def _unexpired(deadlines: Mapping[int, int], now_ms: int) -> dict[int, int]:
    return {key: until_ms for key, until_ms in deadlines.items() if now_ms < until_ms}
