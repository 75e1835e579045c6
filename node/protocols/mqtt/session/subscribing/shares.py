"""The shared subscriptions of one connection. Each is a consumer of the queue that all members have in common."""

from collections.abc import Generator
from typing import Any, Final

from cluster.types import METADATA_GROUP
from node.broker.effects import Rejection
from node.broker.metadata.mqtt import changes as mqtt_changes
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.topics.subscriptions import Subscription, share_queue_name
from node.errors import AmqpError
from node.protocols.mqtt.session.delivery.consumer import QueueConsumer
from node.protocols.mqtt.session.delivery.outbound import Outbound
from node.protocols.mqtt.session.delivery.share_consumer import ShareConsumer
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.wire.reasons import Reason
from node.session.delivery.consumer import ClientConsumer
from node.session.flow_control import charges
from node.session.pending_requests import Script

DELETION_WAIT_MS_MAX: Final = 500
"""For so long a member waits for the leader to delete a queue that its shard has ended."""


class Shares:
    """A `HoldingSession`. `groups` are the shards that may hold something for the connection."""

    __slots__ = ("_attaching", "_ended_consumers", "_outbound", "_session", "by_filter", "groups")

    def __init__(self, outbound: Outbound) -> None:
        self._session = outbound.session
        self._outbound = outbound
        self.by_filter: dict[str, ShareConsumer] = {}
        self.groups: dict[int, None] = {}
        self._attaching: ShareConsumer | None = None
        # Ended ones, whose messages the client may still acknowledge.
        self._ended_consumers: list[ShareConsumer] = []

    def share_credit(self, consumers: list[QueueConsumer]) -> bool:
        """False: it has no subscription yet, or has ended."""
        if (turns := self._outbound.turns) is not None:
            turns.share(self._outbound, consumers)
        return turns is not None

    def join(self, group: int) -> None:
        self.groups[group] = None
        self._session.context.moves.diversions.sessions[self._session.id] = self

    def holders_of(self, uid: int) -> dict[int, ClientConsumer | None]:
        return {
            each.id: each for each in (*self.by_filter.values(), *self._ended_consumers) if each.uid == uid
        }

    def redirect(self, uid: int, group: int) -> None:
        """Only the consumers know their group."""

    def subscribe(self, share: str, subscription: Subscription) -> Script:
        """Attach a consumer, which is held. The queue may end just then, with its last member: then declare it anew."""
        session = self._session
        if share in self.by_filter:
            self.by_filter[share].subscription = subscription
            return
        yield from session.admit(charges.CONSUMER.times(1, len(share)))
        if session.node.metadata.topology.queue(session.vhost, share_queue_name(share)) is None:
            yield from session.admit(charges.QUEUE.times(1, len(share)))
        while share not in self.by_filter:
            record = yield from self._declare(share)
            consumer = ShareConsumer(self._outbound, record, self._on_cancel, subscription)
            self.by_filter[share] = self._attaching = consumer
            rejection = yield from self._attach(consumer, record)
            self._attaching = None
            if rejection is not None:
                self.by_filter.pop(share).end()
                if rejection is not Rejection.NO_QUEUE:
                    raise Refusal(Reason.QUOTA_EXCEEDED, f"queue '{record.name}' has an exclusive consumer")
                if session.node.metadata.topology.queue_by_uid(record.uid) is not None:
                    yield from session.script.wait(session.service.metadata_changed, DELETION_WAIT_MS_MAX)
        yield from session.service.interest.await_metadata(session.script)

    def _attach(self, consumer: ShareConsumer, record: QueueRecord) -> Generator[None, Any, Rejection | None]:
        """`NO_QUEUE`: the queue has ended.

        Nobody is answered for that end, so the lease does not cover it. A node that has missed it creates the queue
        in its shard again, as an orphan. Only a read barrier after the attach tells that from the real queue.
        """
        session = self._session
        self.join(record.group)
        session.context.queue_creator.ensure(record)
        rejection: Rejection | None = yield from session.script.ask(
            record.group, commands.attach, session.id, consumer.id, record.uid,
            prefetch=consumer.limits.capped_window, no_ack=False, exclusive=False, priority=0,
            settles_on_send=True,  # at QoS 0
        )  # fmt: skip
        if rejection is not None:
            return rejection
        yield from session.script.barrier()
        is_declared = session.node.metadata.topology.queue_by_uid(record.uid) is not None
        return None if is_declared and consumer.writer is not None else Rejection.NO_QUEUE

    def _declare(self, share: str) -> Generator[None, Any, QueueRecord]:
        session, service = self._session, self._session.service
        node, shard = session.node, service.shard_of(session.vhost, share)
        while True:
            record = node.metadata.topology.queue(session.vhost, share_queue_name(share))
            if signal := service.obstacle(shard):
                yield from session.script.wait(signal)
            elif record is None or node.metadata.subscribers.queue(record.uid) is None:
                error = yield from session.script.ask(
                    METADATA_GROUP, mqtt_changes.declare_share, session.vhost, share,
                    group=shard, arguments=service.queue_arguments,
                )  # fmt: skip
                if isinstance(error, AmqpError):
                    raise Refusal(Reason.QUOTA_EXCEEDED, error.text)
            elif session.context.moves.is_moving(record.uid):
                yield from session.script.wait(session.context.moves.ended)
            else:
                return record

    def leave(self, share: str) -> Script:
        """What the client holds, it may still acknowledge."""
        session, consumer = self._session, self.by_filter.pop(share, None)
        if consumer is not None:
            consumer.end()
            self._ended_consumers = [
                each for each in (*self._ended_consumers, consumer) if each.limits.unacked
            ]
            session.context.memory.release(session, charges.CONSUMER.times(1, len(share)))
            yield from session.script.ask(consumer.group, consumer.detach_commands)
            session.service.queue_expiry.suspect(consumer.uid)

    def _on_cancel(self, consumer: QueueConsumer) -> None:
        if consumer is self._attaching:
            return  # `subscribe` tries again
        text = f"queue '{consumer.queue}' of a shared subscription is deleted, or a delivery has timed out"
        self._session.log(text)
        self._session.leave(Refusal(Reason.ADMINISTRATIVE_ACTION, text))

    def close(self) -> None:
        session, diversions = self._session, self._session.context.moves.diversions
        diversions.sessions.pop(session.id, None)
        self._outbound.turns = None  # its closed consumers refer to it
        for group in self.groups:
            session.context.consumers.submit_settlements(group)
        for consumer in self.by_filter.values():
            consumer.end()
            session.node.submit(consumer.group, consumer.leaving())
            session.service.queue_expiry.suspect(consumer.uid)
        self.by_filter.clear()  # each refers to this object
        self._ended_consumers.clear()
        self._attaching = None
        for group in self.groups:
            diversions.submit_close((session.id,), group, commands.close_session(0, session.id))
