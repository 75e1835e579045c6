"""Takes up the dead letters that wait for a route, as soon as they have one. The leader of their group does this.

Waiting costs nothing: a queue is looked at only when its letters change, or an exchange that they would pass.
"""

from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from itertools import product, takewhile
from typing import Any, Final

from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.commands.waiting_letters import drop_unroutable, release
from node.broker.queues.state.waiting_letters import NO_TARGET, LineKind, WaitingLetters
from node.broker.version import Capability
from node.limits import NEVER_MS
from node.session.context import SessionContext
from node.session.forwarding.dead_letter_routing import drops_unroutable
from node.session.forwarding.route_samples import Prospect, RouteSamples
from node.session.pending_requests import Script, Task

BINDING_GRACE_MS = 60_000
"""Waiting `expired` and `maxlen` letters are unroutable once their exchange exists, and has not changed for so long.

An exchange is declared before its bindings. Without this time, no letter that has waited for one would arrive.
"""

type Place = tuple[str] | tuple[str, str | None] | tuple[str, str, str]
"""Where a change can give letters a route: the settings of a vhost, an exchange in it, or a key of that exchange."""
_ANY_EXCHANGE: Final = None
type Interest = tuple[Place, bool]
"""A place, and whether its ways to temporary queues matter too, as they do with `at-least-once`."""


class RouteWatch:
    """Watches for all queues of a group. It releases a queue's letters without a route when one of them has got one.

    The others are then set aside again.

    Args:
        listed: see `Engine.without_route`.
        waiting: returns the waiting letters of a queue.
    """

    def __init__(
        self,
        context: SessionContext,
        group: int,
        listed: dict[int, int],
        waiting: Callable[[int], WaitingLetters | None],
    ) -> None:
        self._context = context
        self._group = group
        self._listed = listed
        self._waiting = waiting
        self._topology = context.node.metadata.topology
        self._seen_change = 0  # of those in `listed`
        self._samples: dict[int, RouteSamples] = {}
        self._places: dict[int, list[Interest]] = {}
        self._uids_by_place: dict[Interest, dict[int, None]] = {}
        self._changed_places: dict[Interest, None] = {}
        self._due: dict[int, None] = {}  # the queues to look at
        self._grace_ends_ms: dict[int, int] = {}  # by uid, ascending

    def run(
        self,
        task: Task,
        pay: Callable[[int], Script],
        await_news: Callable[[Callable[[], bool], int], Script],
    ) -> Script:
        """It goes on until it is closed. `pay` gets a number of letters that it has routed."""
        with self._listening():
            while True:
                yield from self._context.metadata_sync.await_current(task)
                has_released = yield from self._look_at_due(task, pay)
                if has_released:
                    yield from task.ask(self._group, commands.sync_point)
                # A target that its shard has ended may still be in the metadata, and released letters come back.
                if has_released or self._due:
                    yield from task.next_tick()
                else:
                    yield from await_news(self._has_news, self._grace_left_ms())

    # --- changes ---

    @contextmanager
    def _listening(self) -> Iterator[None]:
        topology = self._topology
        topology.on_opening.append(self._on_opening)
        topology.on_put.append(self._on_queue)
        topology.on_drop.append(self._on_deletion)
        try:
            yield
        finally:
            topology.on_opening.remove(self._on_opening)
            topology.on_put.remove(self._on_queue)
            topology.on_drop.remove(self._on_deletion)

    def _on_opening(self, vhost: str, exchange: str | None, is_temporary: bool) -> None:
        if exchange is None:
            self._note_changes((vhost,))
        else:
            self._note_changes((vhost, exchange), (vhost, _ANY_EXCHANGE), is_temporary=is_temporary)

    def _on_queue(self, queue: QueueRecord) -> None:
        """The default exchange leads to each queue by its name."""
        places = (queue.vhost, "", queue.name), (queue.vhost, ""), (queue.vhost, _ANY_EXCHANGE)
        self._note_changes(*places, is_temporary=queue.is_temporary)

    def _on_deletion(self, uid: int) -> None:
        if uid in self._listed:
            self._due[uid] = None

    def _note_changes(self, *places: Place, is_temporary: bool = False) -> None:
        interests = product(places, (True,) if is_temporary else (True, False))
        self._changed_places |= {each: None for each in interests if each in self._uids_by_place}

    @property
    def _has_stale_queues(self) -> bool:
        """Whether most queues that it knows have no letters any more. To find them takes a step for each."""
        return len(self._samples) > 2 * len(self._listed)

    def _has_news(self) -> bool:
        has_new_letters = next(reversed(self._listed.values()), 0) > self._seen_change
        return has_new_letters or bool(self._changed_places or self._due) or self._has_stale_queues

    def _take_news(self) -> None:
        """Make the queues due whose letters or routes have changed."""
        if self._has_stale_queues:
            for uid in [uid for uid in self._samples if uid not in self._listed]:
                self._forget(uid)
        changed = list(takewhile(lambda each: each[1] > self._seen_change, reversed(self._listed.items())))
        if changed:
            self._seen_change = changed[0][1]
            self._due |= {uid: None for uid, _ in reversed(changed)}
        places, self._changed_places = self._changed_places, {}
        for place in places:
            for uid in self._uids_by_place.get(place, ()):
                self._samples[uid].note_change()
                self._grace_ends_ms.pop(uid, None)
                self._due[uid] = None

    # --- looking ---

    def _look_at_due(self, task: Task, pay: Callable[[int], Script]) -> Generator[None, Any, bool]:
        """Look once at each queue that is due. Returns whether it has released the letters of any."""
        node, now_ms = self._context.node, self._context.node.now_ms()
        ended = list(takewhile(lambda uid: self._grace_ends_ms[uid] <= now_ms, self._grace_ends_ms))
        if ended:  # a binding that was made on another node may not be here yet
            yield from task.barrier()
        self._take_news()
        overdue = {uid: None for uid in ended if self._grace_ends_ms.pop(uid, None) is not None}
        due, self._due, has_released = self._due | overdue, {}, False
        for uid in due:
            if uid not in self._samples:
                self._samples[uid] = RouteSamples(self._context, self._group, uid)
            samples = self._samples[uid]
            record, waiting = samples.router.queue_record(), self._waiting(uid)
            if waiting is None or uid not in self._listed:
                self._forget(uid)
            elif record is None:  # it will soon be in this node's metadata. Or its vhost is gone
                self._due[uid] = None
            elif (prospect := samples.look(record, waiting)) is Prospect.CAN_GO:
                node.submit(self._group, release(uid, NO_TARGET))
                self._forget(uid)
                self._due[uid], has_released = None, True
            else:
                keeps_all = record.settings.keeps_every_dead_letter
                self._watch(uid, [(place, keeps_all) for place in self._places_of(record)])
                if prospect is Prospect.UNKNOWN:
                    self._due[uid] = None
                else:
                    self._follow_grace(record, waiting, has_ended=uid in overdue)
            yield from pay(1 + samples.routed)
        return has_released

    def _places_of(self, source: QueueRecord) -> list[Place]:
        vhost, (exchange, key) = source.vhost, source.settings.dead_letter_route
        names = [] if exchange is None else self._topology.exchanges_behind(vhost, exchange)
        if names is None:
            return [(vhost,), (vhost, _ANY_EXCHANGE)]
        return [(vhost,), *[(vhost, name) if name or key is None else (vhost, "", key) for name in names]]

    def _watch(self, uid: int, places: list[Interest]) -> None:
        """Replace the places whose changes concern a queue."""
        for place in self._places.pop(uid, ()):
            del self._uids_by_place[place][uid]
            if not self._uids_by_place[place]:
                del self._uids_by_place[place]
        for place in places:
            self._uids_by_place.setdefault(place, {})[uid] = None
        if places:
            self._places[uid] = places

    def _forget(self, uid: int) -> None:
        self._watch(uid, [])
        self._grace_ends_ms.pop(uid, None)
        del self._samples[uid]

    # --- unroutable letters ---

    def _follow_grace(self, source: QueueRecord, waiting: WaitingLetters, *, has_ended: bool) -> None:
        """Begin the `BINDING_GRACE_MS` of a queue whose letters have no route, or drop those that it has ended for."""
        node, samples = self._context.node, self._samples[source.uid]
        has_droppable = any(key.kind is LineKind.DROPPABLE for key in waiting.keys_of(NO_TARGET))
        if (
            not has_droppable
            or samples.has_oversized
            or not drops_unroutable(self._context.node.metadata, source)
        ):
            self._grace_ends_ms.pop(source.uid, None)
            return
        is_unchanged = self._changed_places.keys().isdisjoint(self._places[source.uid])
        if has_ended and is_unchanged and node.has_version(self._group, Capability.LETTER_BACKLOGS):
            node.submit(self._group, drop_unroutable(source.uid, waiting.last_number_for(NO_TARGET)))
        self._grace_ends_ms.setdefault(source.uid, node.now_ms() + BINDING_GRACE_MS)

    def _grace_left_ms(self) -> int:
        """Until the next grace ends."""
        ends_ms = next(iter(self._grace_ends_ms.values()), None)
        return NEVER_MS if ends_ms is None else max(ends_ms - self._context.node.now_ms(), 0)
