"""Admission to work that anybody can ask for over HTTP: the check of a login, or a request to the provider.

Each request that waits holds one of the node's few HTTP connections. So only a few wait, and the rest is refused at
once. Whoever has the fewest requests goes first, and whoever has the most loses a place to a newcomer. Unlike in
fair_queue.py, which lets a whole fleet wait, the callers behind one proxy are told apart.
"""

import asyncio
import hashlib
import secrets
from collections import Counter, OrderedDict
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from typing import Final, NamedTuple

from node.auth.client_address import Route

WAIT_S_MAX: Final = 10.0
"""Whoever has waited so long has given up."""
KNOWN_MAX: Final = 20_000


class BusyError(Exception):
    """The work has not begun, and may be asked for again."""


class Places(NamedTuple):
    running: int
    running_per_address: int
    running_per_route: int
    waiting: int


class Load:
    """Counts requests by each beginning of their route. So a caller who makes up routes only divides its own share."""

    def __init__(self, routes: Iterable[Route] = ()) -> None:
        self._counts: Counter[Route] = Counter()
        for route, count in Counter(routes).items():
            self.add(route, count)

    def add(self, route: Route, count: int) -> None:
        for length in range(len(route) + 1):
            start = route[:length]
            self._counts[start] += count
            if not self._counts[start]:
                del self._counts[start]

    def count(self, start: Route) -> int:
        return self._counts[start]

    def rank(self, route: Route) -> list[int]:
        """It is greater for a route that has more than its share."""
        return [self._counts[route[:length]] for length in range(1, len(route) + 1)]


class Admission:
    def __init__(self, places: Places) -> None:
        self._places = places
        self._running = Load()
        self._present = Load()  # running or waiting
        self._waiting: dict[Route, list[asyncio.Future[bool]]] = {}  # oldest first; none is empty

    @asynccontextmanager
    async def place(self, route: Route) -> AsyncIterator[None]:
        """Raises BusyError."""
        loop = asyncio.get_running_loop()
        turn: asyncio.Future[bool] = loop.create_future()
        self._waiting.setdefault(route, []).append(turn)
        self._present.add(route, 1)
        if self._may_run(route):
            self._decide(route, turn, is_admitted=True)
        elif self._present.count(()) - self._running.count(()) > self._places.waiting:
            # Among equals, the newcomer is refused.
            greediest = max([route, *reversed(self._waiting)], key=self._present.rank)
            self._decide(greediest, self._waiting[greediest][-1], is_admitted=False)
        try:
            if not turn.done():
                await asyncio.wait([turn], timeout=WAIT_S_MAX)
            if not (turn.done() and turn.result()):
                raise BusyError
            yield
        finally:
            if not turn.done():
                self._decide(route, turn, is_admitted=False)
            elif turn.result():
                self._release(route)

    def _release(self, route: Route) -> None:
        self._running.add(route, -1)
        self._present.add(route, -1)
        if ready := list(filter(self._may_run, self._waiting)):
            modest = min(ready, key=self._present.rank)
            self._decide(modest, self._waiting[modest][0], is_admitted=True)

    def _may_run(self, route: Route) -> bool:
        running, places = self._running, self._places
        return (
            running.count(()) < places.running
            and running.count(route[:1]) < places.running_per_address
            and running.count(route) < places.running_per_route
        )

    def _decide(self, route: Route, turn: asyncio.Future[bool], *, is_admitted: bool) -> None:
        self._waiting[route].remove(turn)
        if not self._waiting[route]:
            del self._waiting[route]
        if is_admitted:
            self._running.add(route, 1)
        else:
            self._present.add(route, -1)
        turn.set_result(is_admitted)


class KnownCredentials:
    """The users of the credentials that were last accepted. It keeps only keyed hashes of those.

    It is no cache of answers: whoever is known is checked all the same, but does not wait behind strangers.
    """

    def __init__(self) -> None:
        self._key = secrets.token_bytes(32)
        self._users: OrderedDict[bytes, str] = OrderedDict()  # oldest first

    def user_of(self, *credentials: str) -> str | None:
        return self._users.get(self._digest(credentials))

    def add(self, *credentials: str, user: str) -> None:
        digest = self._digest(credentials)
        self._users[digest] = user
        self._users.move_to_end(digest)
        if len(self._users) > KNOWN_MAX:
            self._users.popitem(last=False)

    def discard(self, *credentials: str) -> None:
        self._users.pop(self._digest(credentials), None)

    def _digest(self, credentials: tuple[str, ...]) -> bytes:
        return hashlib.blake2s(repr(credentials).encode(), key=self._key).digest()
