"""Ends the largest disconnected MQTT sessions when this node's disk alarm is near, if that averts the alarm.

Each node watches its own disk, and judges by its own replicas. All may find their disks full at once, so a node must
take the turn at one shard before it ends anything. The shard of a session checks again that its client is away, or
is so far behind that it counts as away.

The backlog of a shared subscription ends with the sessions of all its members, because only CONNACK can tell them.
"""

from collections import deque
from collections.abc import Generator, Mapping
from typing import Any, Final

from cluster.replication.group import Group
from node.broker.metadata.audit.commands import Actor, Detail
from node.broker.queues.commands import sync_point
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.weights import QUEUE_SCAN_COST, weight_of
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt.evictions import TURN_MS, is_far_behind
from node.broker.queues.mqtt.state import MqttState
from node.broker.topics.subscriptions import SubscriberQueue
from node.control.auditor import Auditor
from node.control.mqtt.eviction_choice import Candidate, choose_queues
from node.control.usage_reports import UsageReports
from node.protocols.mqtt.session.service import MqttService
from node.session.control_loop import Service
from node.session.pending_requests import Script, Task
from node.session.worker import Worker

MARGIN_BYTES_MIN: Final = 8 << 20
MARGIN_BYTES_MAX: Final = 256 << 20
CAPACITY_DIVISOR: Final = 10
"""The alarm is near within this part of the node's capacity, but within these bounds. An eviction frees twice that.

It is worthwhile only if disconnected sessions take this part too. Otherwise they are not what fills the disk.
"""
TREND_PASSES: Final = 4
"""A disk that has gained space over so many passes may recover by itself."""
REVIEW_INTERVAL_MS: Final = 5_000
PAUSE_FACTOR: Final = 5
"""Between two reviews lie `REVIEW_INTERVAL_MS`, and so many times the duration of the last one."""
TICK_BUDGET: Final = 10_000
"""Of the costs in weights.py."""
COMMANDS_IN_FLIGHT_MAX: Final = 250
MEMBERS_GONE_MS_MAX: Final = 5_000
TURN_SHARD: Final = 1


class SessionEviction(Service):
    def __init__(
        self,
        service: MqttService,
        groups: Mapping[int, Group],
        shards: Mapping[int, QueueMachine],
        usage: UsageReports,
        auditor: Auditor,
    ) -> None:
        self._service = service
        self._node = service.node
        self._shards = shards
        self._groups = groups
        self._usage = usage
        self._auditor = auditor
        self._worker = Worker(service.context.requests, repeats=False)
        self._free_bytes: deque[int] = deque(maxlen=TREND_PASSES)
        self._due_ms = 0
        self._relieved_ts = 0  # the latest eviction after which this node has had enough space

    def start_pass(self) -> None:
        if not self._node.metadata.subscribers.shard_count:
            return
        history = self._free_bytes
        history.append(self._usage.disk.free_bytes())
        if not self._shortage()[0]:
            self._relieved_ts = self._last_eviction_ts()
        elif (
            len(history) == TREND_PASSES and history[-1] <= history[0] and self._node.now_ms() >= self._due_ms
        ):
            self._worker.run(self._review)

    def _shortage(self) -> tuple[int, int]:
        """The bytes to free, and those that disconnected sessions must take to be ended. Zeros: the alarm is far."""
        free_bytes = self._usage.disk.free_bytes()
        if free_bytes >= MARGIN_BYTES_MAX:
            return 0, 0
        part_bytes = (sum(map(self._usage.disk.stored_bytes, self._shards)) + free_bytes) // CAPACITY_DIVISOR
        margin_bytes = min(max(part_bytes, MARGIN_BYTES_MIN), MARGIN_BYTES_MAX)
        if free_bytes >= margin_bytes:
            return 0, 0
        needed_bytes = 2 * margin_bytes - free_bytes
        return needed_bytes, max(needed_bytes, part_bytes - free_bytes)

    def _last_eviction_ts(self) -> int:
        return max([each.state_of(MqttState).evictions.last_ts for each in self._shards.values()], default=0)

    def _may_evict(self) -> bool:
        """Not while the space of the last eviction may still come. A retired cluster takes no more messages."""
        node, last_ts = self._node, self._last_eviction_ts()
        if last_ts != self._relieved_ts and node.cluster_ms() - last_ts < TURN_MS:
            return False
        return node.metadata.standbys.retirement is None

    def _review(self, task: Task) -> Script:
        if not self._may_evict():
            return
        node, shards, began_ms = self._node, dict(self._shards), self._node.now_ms()
        candidates = yield from self._in_portions(task, self._find_candidates(shards))
        for shard in sorted({each.shard for each in candidates}):
            yield from task.ask(shard, sync_point)  # a replica that lags may have missed an eviction
        needed_bytes, worthwhile_bytes = self._shortage()
        choice = choose_queues(
            shards, candidates, needed_bytes=needed_bytes, worthwhile_bytes=worthwhile_bytes
        )
        chosen = (yield from self._in_portions(task, choice)) if needed_bytes else []
        self._due_ms = node.now_ms() + REVIEW_INTERVAL_MS + PAUSE_FACTOR * (node.now_ms() - began_ms)
        if not (
            chosen
            and self._may_evict()
            and (yield from task.ask(TURN_SHARD, mqtt_commands.take_eviction_turn))
        ):
            return
        if self._shortage()[0] and all(self._is_unchanged(each) for each in chosen):
            yield from self._evict(task, chosen)

    def _find_candidates(self, shards: Mapping[int, QueueMachine]) -> Generator[int, None, list[Candidate]]:
        candidates = []
        for subscriber in self._node.metadata.subscribers.queues():
            record = self._node.metadata.topology.queue_by_uid(subscriber.uid)
            if (
                record is not None
                and record.group in shards
                and (weight := self._weight(record.group, record.uid))
            ):
                candidates.append(Candidate(weight, record.uid, record.group))
            yield QUEUE_SCAN_COST
        return candidates

    def _weight(self, shard: int, uid: int) -> int:
        """0: the queue may not be ended, or is not here."""
        queue = self._shards[shard].stored_queues().get(uid) if shard in self._shards else None
        if queue is None or queue.is_sealed:
            return 0
        if queue.consumers.attached_count:
            subscriber = self._node.metadata.subscribers.queue(uid)
            if subscriber is None or not subscriber.session or not is_far_behind(queue):
                return 0
        return weight_of(queue)

    def _is_unchanged(self, candidate: Candidate) -> bool:
        """If one subscriber has come back, the end of the others may free nothing."""
        return 2 * self._weight(candidate.shard, candidate.uid) >= candidate.weight

    def _evict(self, task: Task, chosen: list[Candidate]) -> Script:
        """The largest goes last, so the alarm names it first."""
        subscribers = self._node.metadata.subscribers
        queues = [(each, queue) for each in reversed(chosen) if (queue := subscribers.queue(each.uid))]
        shares = {(queue.vhost, share) for _, queue in queues if not queue.session for share in queue.filters}
        sessions = yield from self._in_portions(task, self._find_members(shares))
        sessions += [queue for _, queue in queues if queue.session]
        for start in range(0, len(sessions), COMMANDS_IN_FLIGHT_MAX):
            yield from self._end_sessions(task, sessions[start : start + COMMANDS_IN_FLIGHT_MAX])
        for candidate, queue in queues:
            if not queue.session:
                yield from self._end_share(task, candidate.shard, queue)

    def _find_members(self, shares: set[tuple[str, str]]) -> Generator[int, None, list[SubscriberQueue]]:
        members = []
        for queue in self._node.metadata.subscribers.queues() if shares else ():
            if queue.session and any((queue.vhost, each) in shares for each in queue.filters):
                members.append(queue)
            yield QUEUE_SCAN_COST + len(queue.filters)
        return members

    def _end_sessions(self, task: Task, queues: list[SubscriberQueue]) -> Script:
        """The replies of one shard keep their order."""
        by_shard: dict[int, list[SubscriberQueue]] = {}
        for queue in queues:
            by_shard.setdefault(self._service.shard_of(queue.vhost, queue.client_id), []).append(queue)
        for shard, own in by_shard.items():
            for queue in own:
                self._node.submit(shard, mqtt_commands.evict(task.request(shard), queue.session, queue.uid))
            for queue in own:
                if (yield):
                    detail = Detail(
                        "mqtt_session", "deleted", queue.vhost, queue.client_id, cause="low on disk"
                    )
                    self._auditor.record_in_background(Actor(self._node.node_name), detail)

    def _end_share(self, task: Task, shard: int, queue: SubscriberQueue) -> Script:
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
            yield from task.ask(shard, mqtt_commands.evict, 0, queue.uid)

    def _in_portions[T](self, task: Task, steps: Generator[int, None, T]) -> Generator[None, Any, T]:
        """Do work that yields the cost of each step: a portion in each tick, and none while a shard is half changed."""
        while True:
            is_mid_apply = any(self._groups[shard].is_mid_apply for shard in self._shards)
            budget = 0 if is_mid_apply else TICK_BUDGET
            try:
                while budget > 0:
                    budget -= next(steps)
            except StopIteration as end:
                result: T = end.value
                return result
            yield from task.next_tick()
