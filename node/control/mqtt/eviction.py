"""MQTT sessions as a kind of backlog that is evicted from a full disk (node/control/eviction/).

The shard of a session checks again that its client is away, unless that client has stalled. The backlog of a shared
subscription ends with the sessions of all its members, because only CONNACK can tell them.
"""

from collections.abc import Generator, Mapping
from typing import Final, override

from cluster.multiraft.host import Host
from node.broker.metadata.audit.commands import Detail
from node.broker.queues.backlogs import QueueBacklogs, backlogs_of
from node.broker.queues.commands.special_ids import SHORT_QUEUE_MESSAGES_MAX
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.weights import QUEUE_SCAN_COST
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.topics.subscriptions import SubscriberQueue
from node.broker.version import Capability
from node.control.auditor import Auditor
from node.control.eviction.choice import Candidate
from node.control.eviction.kinds import BacklogKind, Losses
from node.control.eviction.loop import in_portions
from node.protocols.mqtt.session.service import MqttService
from node.session.pending_requests import Script, Task

COMMANDS_IN_FLIGHT_MAX: Final = 250
MEMBERS_GONE_MS_MAX: Final = 5_000


class MqttSessions(BacklogKind):
    """The queues of sessions whose clients are away or have stalled, and of shared subscriptions without a client."""

    label = "mqtt_session"

    def __init__(
        self,
        service: MqttService,
        host: Host,
        shards: Mapping[int, QueueMachine],
        auditor: Auditor,
        losses: Losses,
    ) -> None:
        super().__init__(service.context, auditor, losses)
        self._service = service
        self._host = host
        self._shards = shards

    @override
    def may_evict(self, group: int, uid: int, backlogs: QueueBacklogs, *, is_stalled: bool) -> bool:
        if (queue := self._node.metadata.subscribers.queue(uid)) is None:
            return False
        if not backlogs.consumers:
            return True
        if not (is_stalled and queue.session):
            return False
        return (
            self._takes_stalls(self._shard_of(queue)) or backlogs.queued.messages > SHORT_QUEUE_MESSAGES_MAX
        )

    @override
    def evict(self, task: Task, chosen: list[Candidate]) -> Script:
        subscribers = self._node.metadata.subscribers
        queues = [(each, queue) for each in chosen if (queue := subscribers.queue(each.uid))]
        shares = {(queue.vhost, share) for _, queue in queues if not queue.session for share in queue.filters}
        stalled = {each.uid for each in chosen if each.has_stalled_consumer}
        sessions = yield from in_portions(self._host, task, self._find_members(shares))
        sessions += [queue for _, queue in queues if queue.session]
        for start in range(0, len(sessions), COMMANDS_IN_FLIGHT_MAX):
            yield from self._end_sessions(task, sessions[start : start + COMMANDS_IN_FLIGHT_MAX], stalled)
        for candidate, queue in queues:
            if not queue.session:
                yield from self._end_share(task, candidate, queue)

    def _shard_of(self, queue: SubscriberQueue) -> int:
        """That of its session."""
        return self._service.shard_of(queue.vhost, queue.client_id)

    def _takes_stalls(self, shard: int) -> bool:
        """Otherwise the shard ends the session of a connected client only if that `is_far_behind`."""
        return self._node.has_version(shard, Capability.BACKLOG_EVICTION)

    def _backlogs_of(self, uid: int) -> QueueBacklogs | None:
        record = self._node.metadata.topology.queue_by_uid(uid)
        return (
            backlogs_of(self._shards[record.group], uid) if record and record.group in self._shards else None
        )

    def _find_members(self, shares: set[tuple[str, str]]) -> Generator[int, None, list[SubscriberQueue]]:
        members = []
        for queue in self._node.metadata.subscribers.queues() if shares else ():
            if queue.session and any((queue.vhost, each) in shares for each in queue.filters):
                members.append(queue)
            yield QUEUE_SCAN_COST + len(queue.filters)
        return members

    def _end_sessions(self, task: Task, queues: list[SubscriberQueue], stalled: set[int]) -> Script:
        """The replies of one shard keep their order. The alarm `sessions_evicted` reads the names from the shards."""
        by_shard: dict[int, list[SubscriberQueue]] = {}
        for queue in queues:
            by_shard.setdefault(self._shard_of(queue), []).append(queue)
        for shard, own in by_shard.items():
            sizes = [self._backlogs_of(queue.uid) for queue in own]
            for queue in own:
                is_stalled = queue.uid in stalled and self._takes_stalls(shard)
                self._node.submit(
                    shard,
                    mqtt_commands.evict(task.request(shard), queue.session, queue.uid, is_stalled=is_stalled),
                )
            for queue, backlogs in zip(own, sizes, strict=True):
                if (yield):
                    count = backlogs.queued.messages if backlogs else 0
                    self._losses.count(self.label, count)
                    self._audit(
                        Detail("mqtt_session", "deleted", queue.vhost, queue.client_id, messages=count)
                    )

    def _end_share(self, task: Task, candidate: Candidate, queue: SubscriberQueue) -> Script:
        """By the rule of `QueueExpiry`. As an eviction, its end also makes the replicas compact their entries."""
        node = self._node

        def has_members() -> bool:
            return any(
                node.metadata.subscribers.share_member_count(queue.vhost, each) for each in queue.filters
            )

        deadline_ms = node.now_ms() + MEMBERS_GONE_MS_MAX
        while has_members() and node.now_ms() < deadline_ms:
            yield from task.wait(self._service.metadata_changed, deadline_ms - node.now_ms())
        yield from task.barrier()
        if not has_members() and not self._service.context.moves.is_moving(queue.uid):
            yield from task.ask(candidate.group, mqtt_commands.evict, 0, queue.uid)
            self._losses.count(self.label, candidate.messages)
