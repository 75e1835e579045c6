"""What the leader of a shard does for MQTT: it sends the wills, and ends what has lost its owner.

A session and its queue are in two groups, and so are a vhost and its retained messages. The node that changes one may
die before it has changed the other.
"""

from collections.abc import Mapping
from functools import partial
from itertools import chain

from cluster.multiraft.directory import GroupDirectory
from cluster.types import METADATA_GROUP
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.mqtt.changes import FORMER_ARGUMENTS, FORMER_MESSAGES_MAX, lift_former_limits
from node.broker.queues.commands.costs import Urgency
from node.broker.queues.machine import QueueMachine
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt.state import MqttState
from node.broker.topics.subscriptions import SubscriberQueue
from node.control.jobs import Growth, Job, JobKind
from node.control.reconciler import SWEPT_PER_PASS
from node.protocols.mqtt.session.publishing import wills
from node.protocols.mqtt.session.service import MqttService
from node.session.control_loop import Service
from node.session.pending_requests import Script, Task
from node.session.worker import Worker

QUEUES_PER_TICK_MAX = 250
"""Queues that one tick looks at."""


def will_jobs(service: MqttService) -> JobKind:
    """A shard has one job at a time, because the retained store knows only the last number of its wills."""

    def send(job: Job, _key: None) -> Script:
        admit = partial(job.admit, urgency=Urgency.AWAITED)
        return wills.send_wills(job, service, job.group, job.machine.state_of(MqttState).wills, admit)

    return JobKind(
        lambda machine: [None] if machine.state_of(MqttState).due_wills() else [],
        send,
        Growth("sending a will with many subscribers to", "consume or purge the queues that get them"),
        lambda: wills.BATCH_WILLS_MAX,
    )


class MqttLeader(Service):
    def __init__(
        self,
        directory: GroupDirectory,
        metadata: MetadataMachine,
        shards: Mapping[int, QueueMachine],
        service: MqttService,
    ) -> None:
        self._directory = directory
        self._metadata = metadata
        self._shards = shards
        self._service = service
        self._sweep_worker = Worker(service.context.requests, repeats=False)
        self._swept_revision: tuple[int, int, dict[int, int]] | None = None  # see `_sweep`
        self._watched_queues: list[int] = []
        self._passes_until_sweep = 0  # in which it looks only at the watched queues
        self._unused_shares: dict[int, None] = {}  # the shared subscriptions without a consumer in this sweep
        self._previously_unused_shares: dict[int, None] = {}

    def start_pass(self) -> None:
        """Drop the state of deleted vhosts and, if the last sweep has ended, begin the next."""
        metadata = self._metadata
        if not metadata.subscribers.shard_count:
            return
        for gid, machine in self._shards.items():
            for uid in machine.state_of(MqttState).vhosts() if self._directory.handles[gid].leads else ():
                if uid <= metadata.revision and metadata.vhosts.name_of(uid) is None:
                    self._directory[gid].submit(mqtt_commands.drop_vhost(uid))
        self._sweep_worker.run(self._sweep)

    def _sweep(self, task: Task) -> Script:
        """Look at all queues if one may have come to a shard that is led here, and else only at the watched ones."""
        self._previously_unused_shares, self._unused_shares = self._unused_shares, {}
        metadata, handles = self._metadata, self._directory.handles
        led = {gid: machine.queue_changes for gid, machine in self._shards.items() if handles[gid].leads}
        edition, uids = (metadata.version, metadata.revision, led), self._watched_queues
        is_whole, watched = not metadata.moves.active, []
        if self._passes_until_sweep:
            self._passes_until_sweep -= 1
            is_whole &= edition == self._swept_revision
        elif edition != self._swept_revision:
            uids = list(chain.from_iterable(map(metadata.topology.uids_in, led)))
            self._passes_until_sweep = len(uids) // SWEPT_PER_PASS
        limited: list[int] = []
        for number, uid in enumerate(uids, 1):
            queue, record = metadata.subscribers.queue(uid), metadata.topology.queue_by_uid(uid)
            if queue is not None and record is not None and record.table == FORMER_ARGUMENTS:
                limited.append(uid)
            if queue is not None and record is not None and not self._ends_with_session(queue, record.group):
                watched.append(uid)
                if record.group in self._shards and handles[record.group].leads:
                    self._expire_if_orphaned(queue, record.group)
            if number % QUEUES_PER_TICK_MAX == 0:
                yield from task.next_tick()
        self._swept_revision, self._watched_queues = edition if is_whole else None, watched
        yield from self._lift_former_limits(task, limited)

    def _lift_former_limits(self, task: Task, uids: list[int]) -> Script:
        """Nobody has asked for them, unless this node's setting says the same."""
        if self._service.options.session_messages_max != FORMER_MESSAGES_MAX:
            for start in range(0, len(uids), QUEUES_PER_TICK_MAX):
                yield from task.ask(
                    METADATA_GROUP, lift_former_limits, uids[start : start + QUEUES_PER_TICK_MAX]
                )

    def _ends_with_session(self, queue: SubscriberQueue, gid: int) -> bool:
        """Whether its shard will end it by itself, so that nobody need watch it."""
        machine = self._shards.get(gid)
        return machine is not None and machine.state_of(MqttState).queue_of(queue.session) == queue.uid

    def _expire_if_orphaned(self, queue: SubscriberQueue, gid: int) -> None:
        """A session that this replica has not applied yet has a higher uid than all that it has."""
        machine = self._shards[gid]
        if not machine.has_queue(queue.uid) or machine.counts(queue.uid)[2]:
            return
        if queue.session:
            state = machine.state_of(MqttState)
            if queue.session <= state.last_session_uid and not state.has_session(queue.session):
                self._directory[gid].submit(mqtt_commands.expire_queue(queue.uid))
        elif not any(
            self._metadata.subscribers.share_member_count(queue.vhost, share) for share in queue.filters
        ):
            self._unused_shares[queue.uid] = None
            if queue.uid in self._previously_unused_shares:
                self._service.queue_expiry.suspect(queue.uid)
