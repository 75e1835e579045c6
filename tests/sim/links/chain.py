"""A chain of queues in two clusters, with a hop from each to the next, and the clients at its ends.

No client acks. So each repeated or overtaken message at the end is the fault of a hop.
"""

import random
import re
from collections import Counter
from collections.abc import Sequence

from node.message.field_types import Table
from node.protocols.amqp091.wire import methods
from tests.amqp_client import ClientEvent, Received, Replied
from tests.sim.checks.history import History, require
from tests.sim.clients.actors import CHANNEL, Actor
from tests.sim.links.hops import EXCHANGE, FIRST_WAYS, STREAM, WAYS, FederatedQueue, Hop, Link, Shovel, Stage
from tests.sim.links.site import Site

LENGTH_LIMITS: tuple[Table, ...] = (
    {},
    {"x-max-length": 1},
    {"x-max-length": 6},
    {"x-max-length-bytes": 5_200},
)
BODY = re.compile(rb"\((\d+):(\d+)\)")


class ChainHistory(History):
    """The model of the log passes over its messages, since a hop may bring one into a log twice."""

    form = b"(%d:%d)"


class Chain:
    """`ends` are the stages that keep their messages. `routes` are those of a `Publisher` at the first stage."""

    def __init__(
        self,
        name: str,
        rng: random.Random,
        sites: list[Site],
        kinds: Sequence[type[Hop]],
        stream_ratio: float,
    ) -> None:
        """Args: sites: it begins at the first. stream_ratio: of the stages that can be streams, so many are."""
        self.stages = [Stage(sites[0], f"{name}-0", f"{name}-in", f"{name}-1")]
        self.hops: list[Hop] = []
        for number, kind in enumerate(kinds, 1):
            source = self.stages[-1]
            other = sites[source.site is sites[0]]
            home = {True: source.site, False: other}.get(kind.is_local) or rng.choice((other, *sites))
            self.stages.append(Stage(home, f"{name}-{number}", EXCHANGE, f"{name}-{number}"))
            self.hops.append(hop := kind(source, self.stages[-1]))
            if kind is Shovel:
                hop.site = rng.choice((source.site, home, *sites))
                hop.way = rng.choice(WAYS if number > 1 else FIRST_WAYS)
        for stage, before, after in zip(self.stages, (None, *self.hops), (*self.hops, None), strict=True):
            stage.arguments = stage.arguments or _draw_arguments(rng, before, after, stream_ratio)
        first, second, last = self.stages[0], self.stages[1], self.stages[-1]
        way, aside = getattr(self.hops[0], "way", ""), f"{name}-aside"
        self.ends = [last]
        self.routes = [(first.exchange, first.key, (last.queue, aside) if way == "copy" else (last.queue,))]
        if way == "split":
            self.routes.append((first.exchange, aside, (aside,)))
        if way in ("copy", "split"):
            self.ends.append(Stage(second.site, aside, EXCHANGE, second.key if way == "copy" else aside))
            self.stages.append(self.ends[-1])

    def check_end(self, queue: str, bodies: list[bytes], history: History) -> int:
        """Each confirmed message has come, once and in its publisher's order. Returns how many have come."""
        messages = [(int(channel), int(number)) for channel, number in BODY.findall(b"".join(bodies))]
        copies = Counter(messages)
        for message in history.confirmed:
            is_owed = queue in history.targets[message]
            require(message in copies or not is_owed, "lost", f"{message} of {queue}")
        for message, body in zip(messages, bodies, strict=True):
            require(queue in history.targets[message], "unexpected", f"{message} in {queue}")
            require(len(body) == history.sizes[message], "body is cut", f"{message} has {len(body)} bytes")
        may_repeat = any(hop.may_repeat for hop in self.hops)
        for message, count in copies.items():
            require(count == 1 or may_repeat, "twice", f"{message} in {queue}")
        newest: dict[int, int] = {}
        for channel, number in copies:
            require(newest.get(channel, 0) < number, "out of order", f"{channel, number} in {queue}")
            newest[channel] = number
        return len(copies)


def _draw_arguments(rng: random.Random, before: Hop | None, after: Hop | None, stream_ratio: float) -> Table:
    if (
        not isinstance(before, FederatedQueue)
        and isinstance(after, Shovel | None)
        and rng.random() < stream_ratio
    ):
        return STREAM
    if isinstance(before, Link) and not before.may_repeat and after is not None:
        return {"x-overflow": "reject-publish", **rng.choice(LENGTH_LIMITS)}
    return {}


class StageCreator(Actor):
    def __init__(self, stage: Stage) -> None:
        super().__init__(stage.site, f"founder-{stage.queue}")
        self._stage = stage

    def begin(self) -> None:
        stage = self._stage
        self.amqp.declare_exchange(
            CHANNEL, stage.exchange, "fanout", durable=True, passive=stage.exchange.startswith("amq.")
        )
        if stage.queue:
            self.amqp.declare(CHANNEL, stage.queue, stage.arguments, durable=True)
            self.amqp.bind(CHANNEL, stage.queue, stage.exchange, stage.key)

    def handle(self, event: ClientEvent) -> None:
        last = methods.QueueBindOk if self._stage.queue else methods.ExchangeDeclareOk
        if isinstance(event, Replied) and isinstance(event.method, last):
            self.stop()


class Reader(Actor):
    """Gets the messages of a stage, and leaves them there. So on a new connection it begins again."""

    def __init__(self, stage: Stage, *, is_exclusive: bool = True) -> None:
        super().__init__(stage.site, f"reader-{stage.queue}")
        self.stage, self._is_exclusive = stage, is_exclusive
        self.bodies: list[bytes] = []

    @property
    def has_all(self) -> bool:
        return len(self.bodies) == self.stage.site.length(self.stage.queue)

    def begin(self) -> None:
        self.bodies, queue = [], self.stage.queue
        if self.stage.is_stream:
            self.amqp.consume(CHANNEL, queue, "reader", no_ack=True, arguments={"x-stream-offset": "first"})
        else:
            self.amqp.consume(CHANNEL, queue, "reader", exclusive=self._is_exclusive)

    def handle(self, event: ClientEvent) -> None:
        if isinstance(event, Received):
            self.bodies.append(event.body)
