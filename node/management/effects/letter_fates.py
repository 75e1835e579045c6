"""Says what would become of a queue's dead letters under proposed settings: they arrive, wait, or are dropped."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Final, NamedTuple

from node.broker.metadata.records import QueueRecord
from node.broker.queues.move_room import has_length_limit
from node.broker.queues.state import waiting_letters
from node.broker.queues.state.dead_letter_outbox import DROPPABLE_REASONS, DeathReason
from node.management.effects.letter_routes import Alternates, Doomed, Route, Routed, route_letter
from node.management.stats.replicas import QueueStats
from node.management.view.node import NodeView
from node.message.properties import BasicProperties, encode_header
from node.message.records import Record
from node.session.forwarding.dead_letter_routing import Arrival, Death, drops_unroutable

ARRIVES: Final = "dead-lettered"
WAITS: Final = "left waiting as dead letters"
DROPPED: Final = "dropped"
KEYS_MAX: Final = 32
"""Of a queue's bindings, so many tell the routing keys of its later messages."""
HOPS_MAX: Final = 4
"""Through so many full queues the messages are followed that dead letters push out."""

_NO_PROPERTIES: Final = encode_header(0, BasicProperties())
_PUBLISHED: Final = Arrival(is_dead_letter=False, bcc=b"", has_priority=False)


class Fate(NamedTuple):
    """`verb` completes "the messages are". `notes` say why, and what becomes of those for which it is not true."""

    verb: str
    notes: tuple[str, ...] = ()

    def complete(self, text: str) -> str:
        """`text` has "{fate}" in place of the verb."""
        return "; ".join([text.replace("{fate}", self.verb), *self.notes])


@dataclass(slots=True)
class Forecast:
    """For one proposal.

    Attributes:
        proposed: by uid, the queues whose settings would change.
        alternates: by virtual host.
        may_add_routes: the proposal also declares exchanges, queues or bindings, which the router does not know yet.
        stats_of: None if a queue's numbers are not known.
    """

    view: NodeView
    proposed: Mapping[int, QueueRecord] = field(default_factory=dict)
    alternates: Mapping[str, Alternates] = field(default_factory=dict)
    may_add_routes: bool = False
    stats_of: Callable[[QueueRecord], QueueStats | None] = lambda _: None
    _arrived: Counter[int] = field(default_factory=Counter)
    _arrived_bytes: Counter[int] = field(default_factory=Counter)

    def later_routes(self, queue: QueueRecord, reason: DeathReason) -> list[Route]:
        """Those of messages that have yet to come, by the keys that lead to the queue. Empty: they cannot be known."""
        exchange, own_key = queue.settings.dead_letter_route
        if exchange is None:
            return []
        keys = [own_key] if own_key is not None else self._incoming_keys(queue)
        death, routes = Death(queue.name, reason, 0, exchange, own_key), []
        for key in keys:
            message = Record("", key, _NO_PROPERTIES, b"")
            alternates = self.alternates.get(queue.vhost, {})
            route, is_by_message = route_letter(
                self.view, queue.vhost, death, message, _PUBLISHED, alternates=alternates
            )
            if is_by_message and not route.targets:
                return []
            routes.append(route)
        return routes

    def _incoming_keys(self, queue: QueueRecord) -> list[str]:
        """A pattern stands for the keys that it matches."""
        bindings = self.view.metadata.topology.bindings_at(
            queue.vhost, queue.name, KEYS_MAX, is_exchange=False
        )
        return list(dict.fromkeys([each.routing_key for each in islice(bindings, KEYS_MAX)])) or [queue.name]

    def fate_of_later(self, queue: QueueRecord, reason: DeathReason, passed: Sequence[int] = ()) -> Fate:
        """`passed`: the uids of the queues in which they have died before."""
        if not queue.settings.dead_letters:
            return Fate(DROPPED)
        fates: dict[Fate, None] = {}
        for route in self.later_routes(queue, reason):
            targets = tuple([uid for uid in route.targets if uid not in passed])
            is_cycle = route.is_cycle or targets != route.targets
            fates[self._fate_of_route(queue, Route(targets, is_cycle, route.has_subscribers), reason, 0)] = (
                None
            )
        if len(fates) == 1:
            return next(iter(fates))
        notes = [
            f"those with some routing keys are {each.verb}: {each.notes[0]}" for each in fates if each.notes
        ]
        return Fate(ARRIVES, tuple(notes))

    def fate_of_doomed(self, queue: QueueRecord, doomed: Doomed, routed: Sequence[Routed]) -> Fate:
        """Call it once for each limit: the letters take room in their targets. `routed` are those that were read."""
        if not routed:
            return self.fate_of_later(queue, DeathReason(doomed.reason))
        read = sum([each.messages for each in routed])
        total = max(doomed.messages, read)
        counts, arriving, arriving_bytes = Counter[Fate](), Counter[int](), Counter[int]()
        for route, messages, size_bytes in routed:
            fate = self._fate_of_route(queue, route, DeathReason(doomed.reason), size_bytes // messages)
            counts[fate] += messages * total // read
            for uid in route.targets if fate.verb == ARRIVES else ():
                arriving[uid] += messages * total // read
                arriving_bytes[uid] += size_bytes * total // read
        about = "about " if read < total else ""
        if len(counts) == 1:
            verb, notes = next(iter(counts)).verb, list(next(iter(counts)).notes)
        else:
            verb = ARRIVES
            notes = [
                f"{about}{count:,} of them are {fate.verb}: {fate.notes[0]}"
                for fate, count in counts.items()
                if fate.notes
            ]
        notes += _bound_notes(
            queue, doomed, sum([count for fate, count in counts.items() if fate.verb == WAITS])
        )
        for uid, count in arriving.items():
            notes += self._overflow_notes(queue, doomed, uid, count, arriving_bytes[uid], passed=[queue.uid])
        return Fate(verb, tuple(notes))

    def _fate_of_route(self, queue: QueueRecord, route: Route, reason: DeathReason, body_bytes: int) -> Fate:
        targets = [target for uid in route.targets if (target := self._record(uid)) is not None]
        if any(
            each.settings.overflow != "reject-publish" or not 0 <= each.settings.bytes_max < body_bytes
            for each in targets
        ):
            return Fate(ARRIVES)
        if route.is_cycle and not targets:
            return Fate(DROPPED, ("their route leads back to a queue in which they have died",))
        problem = (
            f"they are too large for the queue {targets[0].name!r}"
            if targets
            else self._why_unroutable(queue)
        )
        if route.has_subscribers:
            problem += ", unless an MQTT client subscribes to their topic"
        if self.may_add_routes:
            problem += ", unless this import gives them a route"
        is_droppable = reason in DROPPABLE_REASONS and not targets
        if is_droppable and drops_unroutable(self.view.metadata, queue):
            return Fate(DROPPED, (problem,))
        return Fate(self._verb_for_refused(queue), (problem,))

    def _why_unroutable(self, queue: QueueRecord) -> str:
        exchange, key = queue.settings.dead_letter_route
        if exchange and self.view.metadata.topology.exchange(queue.vhost, exchange) is None:
            return f"there is no exchange {exchange!r}"
        by_key = "their routing keys" if key is None else f"the routing key {key!r}"
        return f"no queue takes {by_key}" + (f" at the exchange {exchange!r}" if exchange else "")

    def _verb_for_refused(self, queue: QueueRecord) -> str:
        return WAITS if queue.settings.keeps_dead_letters else DROPPED

    def _overflow_notes(
        self, source: QueueRecord, doomed: Doomed, uid: int, count: int, size_bytes: int, *, passed: list[int]
    ) -> Iterator[str]:
        """What happens when so many letters reach a target with a length limit."""
        target = self._record(uid)
        if target is None or not has_length_limit(target.settings) or target.settings.is_stream:
            return
        excess = self._add_arrivals(target, count, size_bytes)
        if not excess:
            return
        full = f"the queue {target.name!r} is then full"
        if target.settings.overflow == "reject-publish" or (
            target.settings.rejects_publish and not target.settings.dead_letters
        ):
            verb = self._verb_for_refused(source)
            yield f"{full}, so {excess:,} are {verb}"
            yield from _bound_notes(source, doomed, excess if verb == WAITS else 0)
            return
        fate = self.fate_of_later(target, DeathReason.MAXLEN, passed)
        yield fate.complete(f"{full}, so {excess:,} of its messages are {{fate}}")
        routes = self.later_routes(target, DeathReason.MAXLEN)
        for onward in routes[0].targets if len(set(routes)) == 1 and len(passed) < HOPS_MAX else ():
            if onward not in passed:
                pushed_out, excess_bytes = Doomed(DeathReason.MAXLEN), size_bytes * excess // count
                yield from self._overflow_notes(
                    target, pushed_out, onward, excess, excess_bytes, passed=[*passed, uid]
                )

    def _add_arrivals(self, target: QueueRecord, count: int, size_bytes: int) -> int:
        """Returns how many more messages than before exceed its limits. Without its numbers, it counts as empty."""
        held, settings = self.stats_of(target) or QueueStats(), target.settings
        self._arrived[target.uid] += count
        self._arrived_bytes[target.uid] += size_bytes
        excess = (
            held.ready + self._arrived[target.uid] - settings.length_max if settings.length_max >= 0 else 0
        )
        excess_bytes = (held.ready_bytes or 0) + self._arrived_bytes[target.uid] - settings.bytes_max
        if settings.bytes_max >= 0 and size_bytes:
            excess = max(excess, -(-excess_bytes * count // size_bytes))
        return min(max(excess, 0), count)

    def _record(self, uid: int) -> QueueRecord | None:
        return self.proposed.get(uid) or self.view.metadata.topology.queue_by_uid(uid)


def _bound_notes(queue: QueueRecord, doomed: Doomed, waiting: int) -> Iterator[str]:
    bound = waiting_letters.WAITING_MAX
    if waiting <= bound:
        return
    if queue.settings.keeps_every_dead_letter:
        yield f"with more than {bound:,} waiting, its publishers are held up"
    elif doomed.reason in DROPPABLE_REASONS:
        yield f"only {bound:,} can wait, so {waiting - bound:,} are dropped"
