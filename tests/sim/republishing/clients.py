"""Clients that follow the guide: they resend what is not confirmed, and ack a job only once its copy is confirmed.

A copy has all properties and headers of its delivery. Its name is that of its original and one more step. The name is
put into the body, into a header, or only into the message id, so that body and headers stay exactly as they came.
"""

import random
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods
from tests.amqp_client import ClientEvent, Confirmed, Received, Replied
from tests.sim.checks.history import Violation
from tests.sim.clients.actors import CHANNEL, Actor
from tests.sim.features.base import properties_of
from tests.sim.links.hops import Bridge, FederatedExchange, Stage
from tests.sim.republishing.ways import HOPS_HEADER, Way

if TYPE_CHECKING:
    from tests.sim.republishing.part import Republishing

ID_HEADER, NAME_HEADER = "x-dedup-id", "retry"
REJECTION = ".r"
STEPS_MAX = 4
UNCONFIRMED_MAX = 4


@dataclass(slots=True, frozen=True)
class Publish:
    name: str
    address: tuple[str, str]
    body: bytes
    properties: BasicProperties
    ways: list[Way]


class Sender(Actor):
    """Sends a publish again if it is nacked or its connection ends, and at times although all is well."""

    def __init__(self, part: Republishing, stage: Stage, name: str) -> None:
        super().__init__(stage.site, f"{name}-{stage.queue}")
        self.part, self.stage = part, stage
        self._unconfirmed: dict[int, tuple[Publish, int]] = {}  # by number; with the tag that awaits it, or 0
        self._again: list[Publish] = []

    @property
    def open_count(self) -> int:
        return len(self._unconfirmed) + len(self._again)

    def begin(self) -> None:
        self.gone()
        self.amqp.confirm_select(CHANNEL)

    def act(self) -> None:
        again, self._again = self._again, []
        for publish in again:
            self._send(publish, 0)

    def publish(
        self,
        name: str,
        way: Way,
        body: bytes,
        properties: BasicProperties,
        *,
        original: str = "",
        tag: int = 0,
    ) -> None:
        """A copy has the name of its `original`, and the `tag` of that delivery."""
        headers: Any = properties.headers or {}
        ways = self.part.circuit.route(self.stage.site, way.address, headers)
        made_from = (original, self.stage) if original else None
        self.part.ledger.made(name, made_from, ways, has_id=ID_HEADER in headers)
        publish = Publish(name, way.address, body, properties, ways)
        self._send(publish, tag)
        if ID_HEADER in headers and self.rng.random() < 0.2:
            self._again.append(publish)

    def _send(self, publish: Publish, tag: int) -> None:
        self.run.world.note(
            "-", "publishes", self.name, publish.name, publish.address, publish.properties.headers
        )
        self.part.ledger.sent(publish.name, publish.ways)
        number = self.amqp.publish(
            CHANNEL, *publish.address, publish.body, publish.properties, mandatory=bool(publish.ways)
        )
        self._unconfirmed[number] = (publish, tag)

    def handle(self, event: ClientEvent) -> None:
        if isinstance(event, Received):
            raise Violation("returned", f"{event.body!r} to {event.method.routing_key!r}")
        if isinstance(event, Confirmed):
            for publish, tag in map(self._unconfirmed.pop, event.seqs):
                if event.ok:
                    self.part.ledger.confirmed(publish.name, publish.ways)
                else:
                    self._again.append(publish)
                if tag:
                    self.answered(tag, is_confirmed=event.ok)

    def answered(self, tag: int, *, is_confirmed: bool) -> None:
        """The broker has answered the copy of a delivery."""

    def gone(self) -> None:
        self._again += [publish for publish, _ in self._unconfirmed.values()]
        self._unconfirmed = {}


class Submitter(Sender):
    """Publishes new jobs, most of them with an id."""

    def __init__(self, part: Republishing, home: Stage) -> None:
        super().__init__(part, home, "submitter")
        self._count = 0

    def act(self) -> None:
        super().act()
        if self.part.is_calm or self.open_count >= UNCONFIRMED_MAX:
            return
        for _ in range(self.rng.choice((1, 1, 2))):
            self._count += 1
            name = f"{self.stage.site.name}{self._count}"
            properties = BasicProperties(delivery_mode=2, headers={ID_HEADER: name})
            if self.rng.random() < 0.25:
                properties.headers = {}
            self.publish(name, _choose_way(self, self.rng, properties), name.encode(), properties)


class Worker(Sender):
    """What it does with a job depends only on the job's name, so each redelivery has the same fate."""

    def __init__(self, part: Republishing, stage: Stage) -> None:
        super().__init__(part, stage, "worker")

    def begin(self) -> None:
        super().begin()
        self.amqp.qos(CHANNEL, self.rng.choice((3, 20)))
        self._consume()

    def _consume(self) -> None:
        self.amqp.consume(CHANNEL, self.stage.queue, "worker")

    def handle(self, event: ClientEvent) -> None:
        match event:
            case Received(method=methods.BasicDeliver(delivery_tag=tag, redelivered=is_redelivered)):
                properties = properties_of(event)
                name = _name_of(event.body, properties)
                self.run.world.note("-", "receives", self.name, name, is_redelivered, properties.headers)
                self.part.ledger.delivered(name, self.stage.queue, is_redelivered=is_redelivered)
                self._work(tag, name, event.body, properties)
            case Replied(method=methods.BasicCancel()):
                self._consume()
            case _:
                super().handle(event)

    def _work(self, tag: int, name: str, body: bytes, properties: BasicProperties) -> None:
        circuit, rng = self.part.circuit, random.Random(f"{name} in {self.stage.queue} of {self.run.seed}")
        if self.stage in circuit.notes or name.count(".") >= STEPS_MAX or rng.random() < 0.2:
            self.amqp.ack(CHANNEL, tag)
        elif rng.random() < 0.25 and REJECTION not in name and self.stage.queue == circuit.redrive.end:
            self.part.ledger.rejected(name + REJECTION, (name, self.stage), circuit.redrive)
            self.amqp.reject(CHANNEL, tag, requeue=False)
        else:
            copy, way = f"{name}.{self.stage.site.name}", _choose_way(self, rng, properties)
            if way.has(FederatedExchange) and properties.headers and rng.random() < 0.8:
                properties.headers.pop(HOPS_HEADER, None)  # or it has come too far
            place = rng.choice(("body", "header", "property", "property"))
            if place == "body" or way.has(Bridge):  # MQTT 3.1.1 has no more
                body = copy.encode()
            elif place == "header":
                properties.headers = (properties.headers or {}) | {NAME_HEADER: copy}
            else:
                properties.message_id = copy
            self.publish(copy, way, body, properties, original=name, tag=tag)

    def answered(self, tag: int, *, is_confirmed: bool) -> None:
        """Faults alone seldom come between the confirm and the ack."""
        if is_confirmed and self.rng.random() < 0.9:
            self.amqp.ack(CHANNEL, tag)
        else:
            self.amqp.reject(CHANNEL, tag, requeue=True)


def _choose_way(sender: Sender, rng: random.Random, properties: BasicProperties) -> Way:
    """At times the message is addressed to the notes, and takes its way by CC. Later copies keep that header."""
    circuit, site = sender.part.circuit, sender.stage.site
    ways = circuit.ways_from(site)
    notes = next(way for way in ways if way.start in circuit.notes)
    ways.remove(notes)
    way = rng.choices(ways, [1 + 2 * (each.stages[-1].site is not site) for each in ways])[0]
    if rng.random() < 0.8 or not way.start.queue:
        return way
    way, other = rng.choice(((notes, way), (notes, way), (way, notes)))
    properties.headers = (properties.headers or {}) | {"CC": [other.start.queue]}
    return way


def _name_of(body: bytes, properties: BasicProperties) -> str:
    """The newest name that a client has written. Only x-death tells of a rejection, so a job has at most one."""
    headers: Any = properties.headers or {}
    written = max(body.decode(), headers.get(NAME_HEADER, ""), properties.message_id or "", key=len)
    is_rejected = any(each["reason"] == "rejected" for each in headers.get("x-death", ()))
    return written + REJECTION if is_rejected and REJECTION not in written else written
