"""A group assigns a consumer no more than its client has asked for, and a read-ahead.

The clients check what they are sent. Only here it shows if messages wait on a consumer's node, out of others' reach.
"""

import math
from collections import defaultdict
from typing import TYPE_CHECKING, override

from node.broker.queues import read_ahead
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.protocols.amqp091.session.channel import AmqpChannel
from node.protocols.amqp091.wire import methods
from tests.amqp_client import AmqpClient
from tests.node.parts import consumers_of
from tests.sim.checks.history import Violation
from tests.sim.sockets import SimSocket

if TYPE_CHECKING:
    from tests.sim.cluster import SimCluster


class PrefetchClient(AmqpClient):
    """A client that notes in `prefetches` the largest prefetch that it has asked for with each consumer tag."""

    def __init__(self, socket: SimSocket) -> None:
        super().__init__(frame_max=socket.cluster.limits.frame_max)
        self.prefetches: dict[str, float] = {}
        self._by_channel = defaultdict[int, int](int)

    @override
    def send(self, channel: int, method: methods.Method) -> None:
        super().send(channel, method)
        match method:
            case methods.ChannelOpen():
                self._by_channel.pop(channel, None)
            case methods.BasicQos(global_=False):
                self._by_channel[channel] = method.prefetch_count
            case methods.BasicConsume(consumer_tag=tag):
                asked = math.inf if method.no_ack else self._by_channel[channel] or math.inf
                self.prefetches[tag] = max(asked, self.prefetches.get(tag, 0))


class PrefetchChecks:
    """Call `check` with each replica of a shard that has changed.

    Attributes:
        has_steady_windows: False: a window may shrink, or open and close again between two checks.
    """

    def __init__(self, cluster: SimCluster) -> None:
        self.has_steady_windows = True
        self._cluster = cluster
        self._asked: dict[ConsumerKey, float] = {}
        self._open_windows: dict[tuple[int, ConsumerKey, int], int] = {}  # by queue, consumer and its number

    def check(self, who: str, machine: QueueMachine) -> None:
        for consumer, queue in machine._engine.consumers.by_key.values():
            limit = min(self._asked_for(consumer.key), self._window_of(consumer, queue.uid))
            # Messages may still lie ahead that were assigned before fewer were to.
            if consumer.attached and consumer.unacked > limit + read_ahead.READ_AHEAD_MAX:
                raise Violation("prefetch", f"{who} {consumer.key} is assigned {consumer.unacked} of {limit}")

    def _asked_for(self, key: ConsumerKey) -> float:
        """The prefetch of a `PrefetchClient`. Its node says only which connection and tag the consumer has."""
        if key not in self._asked:
            node, number = key
            core = self._cluster.cores.get(node)
            local = consumers_of(core).by_id.get(number) if core else None
            if local is None or not isinstance(local.writer, AmqpChannel):
                return math.inf
            client = getattr(self._cluster.clients.get((node, local.writer.session.conn)), "amqp", None)
            prefetches = client.prefetches if isinstance(client, PrefetchClient) else {}
            self._asked[key] = prefetches.get(local.tag, math.inf)
        return self._asked[key]

    def _window_of(self, consumer: Consumer, uid: int) -> float:
        """The last open window that its node has submitted, in any protocol. A cancel closes it.

        A link inherits what its earlier consumers held, so the widest of their windows counts.
        """
        if not self.has_steady_windows:
            return math.inf
        key = (uid, consumer.key, consumer.number)
        if consumer.link:
            key = (uid, (0, consumer.link), 0)
            self._open_windows[key] = max(self._open_windows.get(key, 0), consumer.window)
        elif consumer.window:
            self._open_windows[key] = consumer.window
        return self._open_windows.get(key, math.inf)
