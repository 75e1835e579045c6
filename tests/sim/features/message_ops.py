"""Somebody deletes, moves and delays single messages: each happens once, and nothing else gets lost."""

import random
from typing import TYPE_CHECKING

from cluster.types import GroupId
from node.broker.effects import MessagesSent
from node.broker.queues import commands
from node.broker.queues.browse import START_POSITION, MessageState, cursor_after
from node.broker.queues.commands import MessageAction, MessageRange
from node.core import NodeCore
from node.message.records import read_record
from node.session.pending_requests import Script, Task
from tests.amqp_client import Received
from tests.node.parts import directory_of, host_of, requests_of
from tests.sim.checks.history import Message
from tests.sim.checks.requests import Request
from tests.sim.clients.actors import Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain

if TYPE_CHECKING:
    from tests.sim.run import Run

RANGE_MESSAGES_MAX = 4
DELAYS_MS = (0, 20, 300)


class MessageOps(Plain):
    """A queue whose messages are also moved to the queue of its dead letters."""

    name = "picked"
    is_open = True
    reasons = ("rejected",)

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        self.actions = [MessageAction.DELETE, MessageAction.MOVE]
        if rng.random() < 0.5:
            self.actions.append(MessageAction.DELAY)
            run.history.unordered[self.name] = None

    def clients(self) -> list[Actor]:
        return [
            FeaturePublisher(self),
            Operator(self),
            Consumer(self.run, "consumer-picked", self.name),
        ]

    def on_dead_letter(self, _: Consumer, message: Message, event: Received) -> None:
        """A moved message has no x-death header."""


class Operator(Actor):
    """Browses the queue on any node, and deletes, moves or delays some of the messages."""

    def __init__(self, feature: MessageOps) -> None:
        super().__init__(feature.run, "operator")
        self.feature = feature

    def act(self) -> None:
        assert self.client is not None
        core = self.run.cluster.cores[self.client.node]
        group = GroupId(self.run.groups[self.feature.name])
        target = core.metadata.topology.queue("/", self.feature.dead_letter_queue)
        record = core.metadata.topology.queue("/", self.feature.name)
        if self.run.world.nodes[self.client.node].paused or record is None or target is None:
            return
        if group not in core.shards:
            return
        action, state = (
            self.rng.choice(self.feature.actions),
            self.rng.choice((MessageState.READY, MessageState.DELAYED)),
        )
        steps = core.shards[group].browse(record.uid, state, START_POSITION)
        runs = [seen for step in steps for seen in step][:50]
        if not runs:
            return
        seen = self.rng.choice(runs)
        first = self.rng.randrange(seen.messages)
        count = min(seen.messages - first, self.rng.randint(1, RANGE_MESSAGES_MAX))
        message_range = MessageRange(
            *cursor_after(seen, first)[3:], count, seen.position[0] if state == MessageState.DELAYED else 0
        )
        value = {
            MessageAction.MOVE: target.uid,
            MessageAction.DELAY: directory_of(core).log_time(group) + self.rng.choice(DELAYS_MS),
        }
        deleted = self._read(core, group, message_range) if action == MessageAction.DELETE else []
        if deleted is None:
            return
        for message in deleted:
            self.run.history.acked[self.feature.name, message] = None
            self.run.cluster.requests.make(Request.REMOVE, self.feature.name, self.run.history.form % message)
        if action == MessageAction.MOVE:
            self.run.cluster.requests.make(Request.MOVE, self.feature.name)
        self.run.world.note(f"n{core.node_id}", action.name.lower(), *message_range)

        def operate(task: Task) -> Script:
            """If all messages were there, none of those that it deletes may come again."""
            request_id = task.request(group, has_deadline=True)
            core.submit(
                group,
                commands.message_op(request_id, record.uid, action, value.get(action, 0), [message_range]),
            )
            reply = yield
            done = reply.messages if isinstance(reply, MessagesSent) else reply
            self.feature.count("operations", isinstance(done, int) and done > 0)
            if done == len(deleted):
                self.run.history.settled.update({(self.feature.name, message): None for message in deleted})

        requests_of(core).run(operate)
        self.run.world.wake(self.run.world.nodes[core.node_id])

    @staticmethod
    def _read(core: NodeCore, group: GroupId, message_range: MessageRange) -> list[Message] | None:
        """Which messages these are. None: this node cannot read them now."""
        try:
            data = host_of(core).repair.entry(group, message_range.index).data
        except Exception:  # the row is damaged, or the last message has gone
            return None
        kept = commands.find(
            data, message_range.command_offset, message_range.first_record, message_range.messages
        )
        if not kept.data or kept.messages < message_range.messages:
            return None
        data, offset = kept.data, kept.offset
        found = []
        for _ in range(message_range.messages):
            record, offset = read_record(data, offset)
            channel, _, number = record.body[1:].partition(b">")[0].partition(b":")
            found.append((int(channel), int(number)))
        return found
