"""The commands of consumers and their sessions, and the one that pauses all consumers of a queue."""

from cluster.replication.state_machine import Meta
from node.broker.effects import Recall, Rejection
from node.broker.queues import commands, read_ahead
from node.broker.queues.base import QueueBase
from node.broker.queues.commands import UNLIMITED_WINDOW
from node.broker.queues.commands.admin import decode_pause
from node.broker.queues.commands.consuming import decode_attach
from node.broker.queues.commands.framing import decode_pair
from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.consumer_set import Pause
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, Run
from node.broker.version import Behaviour


class ConsumerCommands(QueueBase):
    """A part of the queue machine; see `machine`."""

    def _attach(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        request_id, session, number, uid, prefetch, flags, priority, timeout_ms = decode_attach(
            data, body, end
        )
        no_ack, exclusive = bool(flags & 1), bool(flags & 2)
        key = (meta.origin, number)
        queue = self._queues.get(uid)
        if queue is None:
            self._reply(meta, request_id, Rejection.NO_QUEUE)
        elif key in self._consumers:
            self._reply(meta, request_id, Rejection.DUPLICATE)
        elif queue.consumers.has_exclusive() or (exclusive and queue.consumers.attached_count):
            self._reply(meta, request_id, Rejection.EXCLUSIVE_USE)
        else:
            window = commands.NO_ACK_WINDOW if no_ack else prefetch or UNLIMITED_WINDOW
            consumer = Consumer(
                key,
                (meta.origin, session),
                window,
                attached=True,
                no_ack=no_ack,
                exclusive=exclusive,
                priority=priority,
                timeout_ms=0 if no_ack else timeout_ms or queue.settings.consumer_timeout_ms,
            )
            if consumer.timeout_ms:
                queue.is_timed = queue.has_timeouts = True
            self._changes.touch(uid)
            self._remember(consumer, queue)
            self._reply(meta, request_id)
            queue.consumers.attach(consumer)
            self._follow_up(queue)

    def _resize(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        number, window = decode_pair(data, body, end)
        consumer, queue = self._consumers.get((meta.origin, number), (None, None))
        if consumer is not None and queue is not None and consumer.attached and not consumer.no_ack:
            queue.consumers.drop_read_ahead(consumer)
            queue.consumers.resize(consumer, min(window, UNLIMITED_WINDOW))
            self._changes.touch(queue.uid)
            self._follow_up(queue)

    def _set_ahead(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        number, count = decode_pair(data, body, end)
        consumer, queue = self._consumers.get((meta.origin, number), (None, None))
        if consumer is not None and queue is not None and consumer.attached and not consumer.no_ack:
            consumer.read_ahead = min(count, read_ahead.READ_AHEAD_MAX)
            queue.consumers.resize(consumer, consumer.window)
            self._changes.touch(queue.uid)
            self._follow_up(queue)

    def _detach(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        request_id, number = decode_pair(data, body, end)
        consumer, queue = self._consumers.get((meta.origin, number), (None, None))
        if consumer is not None and queue is not None and consumer.attached:
            queue.consumers.detach(consumer)
            if self.version < Behaviour.RELEASE_0_3 and consumer.key not in queue.consumers.reading_ahead:
                queue.consumers.deactivate(consumer)
            self._changes.touch(queue.uid)
            if not self._ends_unused(queue):
                self._let_go(consumer, queue)
                queue.consumers.activate_next()
                self._follow_up(queue)
        self._reply(meta, request_id)

    def _close_session(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        request_id, session = decode_pair(data, body, end)
        # Perhaps the client ended because of a message that it held. So this is a failed delivery, as in RabbitMQ.
        self._end_sessions([(meta.origin, session)], failed=True)
        self._reply(meta, request_id)

    def _end_sessions(self, sessions: list[ConsumerKey], *, failed: bool) -> None:
        """End sessions, and make their messages ready again.

        All consumers are detached first. Otherwise one of them would be assigned the messages that another one returns.
        """
        keys = sorted(key for session in sessions for key in self._sessions.get(session, ()))
        touched: dict[int, list[Consumer]] = {}
        for key in keys:
            consumer, queue = self._consumers[key]
            touched.setdefault(queue.uid, []).append(consumer)
        for uid in sorted(touched):
            queue = self._queues[uid]
            had_consumers = queue.consumers.attached_count > 0
            runs: list[Run] = []
            for consumer in touched[uid]:
                if consumer.attached:
                    queue.consumers.detach(consumer)
                runs += consumer.release(1, consumer.next_id)
                self._forget(consumer, queue)
            queue.unacked_count -= sum(run[COUNT] for run in runs)
            queue.requeue(runs, failed=failed, now=self._now)
            self._changes.touch(uid)
            if not (had_consumers and self._ends_unused(queue)):
                queue.consumers.activate_next()
                self._follow_up(queue)

    def _let_go(self, consumer: Consumer, queue: Queue) -> None:
        """Serve a consumer again after it has released messages, or forget it if nothing is left of it."""
        if consumer.attached:
            queue.consumers.serve(consumer)
        elif not (consumer.unacked or consumer.request_id):
            self._forget(consumer, queue)
            queue.consumers.activate_next()

    def _pause(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        request_id, uid, is_paused, by = decode_pause(data, body, end)
        queue = self._queues.get(uid)
        if queue is not None and is_paused != (queue.consumers.pause is not None):
            if is_paused:
                queue.consumers.suspend(Pause(meta.ts, by))
                for origin, number in sorted(queue.consumers.by_key):
                    if origin == self._local_node:
                        self._effects.append(Recall(number, is_asked=False, is_all=True))
            else:
                queue.consumers.resume()
            self._changes.touch(uid)
            self._follow_up(queue)
        self._reply(meta, request_id, Rejection.NO_QUEUE if queue is None else None)
