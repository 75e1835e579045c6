"""An operator who knows nothing but the text of the memory alarm, and the check that its advice ends the alarm.

The operator does what the advice says, except to restart the node or to give it more memory, and then reads the alarm
again. Each action is the command that the HTTP API would submit. It spares what belongs to other parts of the run.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING

from cluster.types import METADATA_GROUP
from node.broker.argument_tables import decode_table
from node.broker.metadata import changes
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.commands.forgetting import RememberedState, forget
from node.broker.queues.machine import QueueMachine
from node.broker.queues.mqtt.commands import delete_session
from node.broker.queues.mqtt.state import MqttState
from node.broker.queues.replay.commands import Period, drop_history
from node.broker.queues.state.books import Exit
from node.broker.queues.state.queue import Queue
from node.broker.topics.subscriptions import SESSION_QUEUE_PREFIX
from node.core import NodeCore
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.session.retained import store_command
from node.protocols.mqtt.session.service import MqttService
from node.session.pending_requests import NoReply, Script, Task
from tests.node.parts import requests_of
from tests.sim.checks.history import Violation
from tests.sim.checks.requests import Request
from tests.sim.memory.gauges import Gauges
from tests.sim.memory.greeds import PREFIX, UNUSED

if TYPE_CHECKING:
    from tests.sim.run import Run

LOOK_MS = 500
PATIENCE_MS = 10_000
Command = Callable[[int], commands.Parts]
"""Makes a command with the request id that it is given."""


class Operator:
    """`close_connections` ends those of the greedy clients."""

    def __init__(self, run: Run, gauges: Gauges, close_connections: Callable[[], None]) -> None:
        self._run, self._gauges = run, gauges
        self._unanswered: set[Task] = set()
        self._actions: dict[str, Callable[[], None]] = {
            "purge messages": self._purge,
            "remove --state delayed --all": self._remove_delayed,
            "to at-most-once": partial(self._change, "x-dead-letter-strategy", lambda _: "at-most-once"),
            "replay --drop": partial(self._for_each_queue, partial(drop_history, period=Period())),
            "raise x-key-delivery-rate": partial(self._change, "x-key-delivery-rate", _raised),
            "forget-ids": partial(self._forget, RememberedState.DEDUP_IDS),
            "forget-offsets": partial(self._forget, RememberedState.STORED_OFFSETS),
            "forget-publishers": partial(self._forget, RememberedState.PUBLISHER_NAMES),
            "mqtt delete session": self._delete_sessions,
            "mqtt delete retained": self._delete_retained,
            "delete unused queues": self._delete_unused_queues,
            "delete unused exchanges": self._delete_exchanges,
            "close": close_connections,
        }

    def end_alarms(self) -> None:
        """Raises a Violation if an alarm outlasts its remedies."""
        run, has_acted = self._run, False
        deadline_ms = run.world.now_ms + PATIENCE_MS
        while alarms := self._gauges.alarms():
            node, text = next(iter(alarms.items()))
            if run.world.now_ms >= deadline_ms:
                raise Violation("alarm outlasts its remedy", f"n{node}: {text}")
            advice = text.partition(" are unexplained; ")[2]
            has_acted = True
            run.world.note("-", "follows", advice)
            for words, action in self._actions.items():
                if words in advice:
                    run.changes[f"remedy: {words}"] += 1
                    self._do(action)
            run.wait(LOOK_MS)
        run.changes["memory alarms ended by their remedy"] += has_acted

    def are_queues_in_their_shards(self) -> bool:
        """A shard learns of an unused queue only a while after its declaration."""
        return all(self._state_of(each) is not None for each in self._core.metadata.topology.queues())

    def clean_up(self) -> None:
        """Delete all that the greedy clients have left."""
        while self._queues():
            self._do(self._delete_sessions)
            self._do(lambda: [self._delete_queue(each) for each in self._queues()])

    def _do(self, action: Callable[[], object]) -> None:
        """A node that restarts answers nothing more. The callers look again at what is left to do."""
        core, self._unanswered = self._core, set()
        sim = self._run.world.nodes[core.node_id]
        with self._run.step_of_its_own():
            action()
        self._run.until(
            lambda: not self._unanswered or sim.process is not core, "the operator's commands are answered"
        )

    # -- actions ---------------------------------------------------------------------------------------

    def _purge(self) -> None:
        self._run.cluster.requests.make_for_all(Request.PURGE, PREFIX)
        self._for_each_queue(commands.purge)

    def _for_each_queue(self, command: Callable[..., commands.Parts]) -> None:
        for record in self._queues():
            if not record.settings.is_stream:
                self._submit(record.group, partial(command, uid=record.uid))

    def _remove_delayed(self) -> None:
        for record in self._queues():
            if (queue := self._state_of(record)) is not None:
                ranges = [commands.MessageRange(*run[:4], due_ms) for due_ms, run in queue.delayed]
                self._run.cluster.requests.make(Request.REMOVE, record.name)
                remove = (record.uid, commands.MessageAction.DELETE, 0, ranges)
                self._submit(record.group, _with_id_first(commands.message_op, *remove))

    def _change(self, argument: str, changed: Callable[[str], str]) -> None:
        for record in self._queues():
            if (value := decode_table(record.effective_arguments).get(argument)) is not None:
                self._run.cluster.requests.configure(record.name, {argument: changed(value)})
                change = _with_id_first(changes.change_queue, "/", record.name, {argument: changed(value)})
                self._submit(METADATA_GROUP, change)

    def _forget(self, what: RememberedState) -> None:
        for record in self._queues():
            if record.settings.is_stream != (what is RememberedState.DEDUP_IDS):
                self._submit(record.group, _with_id_first(forget, record.uid, what, 1 << 62))

    def _delete_sessions(self) -> None:
        self._run.cluster.requests.make_for_all(Request.DELETE, SESSION_QUEUE_PREFIX + PREFIX)
        for gid, machine in self._shards().items():
            for each in list(machine.state_of(MqttState).sessions.by_uid.values()):
                if each.client_id.startswith(PREFIX):
                    self._submit(gid, _with_id_first(delete_session, each.vhost, each.client_id))

    def _delete_retained(self) -> None:
        service = self._core.service(MqttService)
        for gid, machine in self._shards().items():
            trees = [each.tree for each in machine.state_of(MqttState).retained.by_vhost.values()]
            topics = [topic for tree in trees for topic, _ in tree.items() if topic.startswith(PREFIX)]
            if messages := [(Header(topic), b"") for topic in topics]:
                self._submit(gid, partial(store_command, service, vhost="/", messages=messages))

    def _delete_unused_queues(self) -> None:
        for record in self._queues():
            if (queue := self._state_of(record)) is None or _is_unused(queue):
                self._delete_queue(record)

    def _delete_queue(self, record: QueueRecord) -> None:
        self._run.cluster.requests.make(Request.DELETE, record.name)
        delete = partial(commands.delete_queue, uid=record.uid, if_unused=False, if_empty=False)
        self._submit(record.group, delete)
        self._submit(METADATA_GROUP, partial(changes.delete_queue, uid=record.uid))

    def _delete_exchanges(self) -> None:
        for each in list(self._core.metadata.topology.exchanges("/")):
            if each.name.startswith(PREFIX) and UNUSED in each.name:
                delete = partial(changes.delete_exchange, vhost="/", name=each.name, if_unused=False)
                self._submit(METADATA_GROUP, delete)

    # -- the cluster -----------------------------------------------------------------------------------

    @property
    def _core(self) -> NodeCore:
        """The first node that stays, and has the newest metadata."""
        cluster = self._run.cluster
        replicas = cluster.replicas(METADATA_GROUP)
        nodes = [node for node in cluster.running() if node in replicas]
        return cluster.cores[max(nodes, key=lambda node: (self._run.stays(node), replicas[node].applied))]

    def _queues(self) -> list[QueueRecord]:
        return [each for each in self._core.metadata.topology.queues("/") if PREFIX in each.name]

    def _state_of(self, record: QueueRecord) -> Queue | None:
        return self._shards()[record.group].stored_queues().get(record.uid)

    def _shards(self) -> dict[int, QueueMachine]:
        """The newest replica of each."""
        shards = {gid: self._run.cluster.replicas(gid).values() for gid in self._run.model.groups if gid}
        return {gid: max(each, key=attrgetter("applied")).machine for gid, each in shards.items() if each}

    def _submit(self, group: int, command: Command) -> None:
        core = self._core

        def submit(task: Task) -> Script:
            self._unanswered.add(task)
            try:
                with suppress(NoReply):
                    core.submit(group, command(task.request(group, has_deadline=True)))
                    yield
            finally:
                self._unanswered.discard(task)

        requests_of(core).run(submit)
        self._run.world.wake(self._run.world.nodes[core.node_id])


def _is_unused(queue: Queue) -> bool:
    """A work queue is in use even while it is empty and its workers are away."""
    has_workers = queue.consumers.by_key or queue.books.left.get(Exit.ACKED)
    return not (queue.held_count or any(queue.outbox) or queue.outbox.waiting or has_workers)


def _with_id_first(command: Callable[..., commands.Parts], *arguments: object) -> Command:
    return lambda request_id: command(request_id, *arguments)


def _raised(rate: str) -> str:
    count, _, period = rate.partition("/")
    return f"{int(count) + 1}/{period}"
