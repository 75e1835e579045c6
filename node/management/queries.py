"""How the shell asks other nodes: a typed query goes out, and rows of JSON come back.

A node that is down, is silent or fails to answer is left out of the result. A node that does not know a query answers
with no rows, and it ignores a field that it does not know.

So a new query needs no behaviour version. Give it a subclass of `Query`, register its handler with `serve`, and send it
with `ask`, `ask_all` or `ask_siblings`. A long answer is awaited while its node shows that it lives.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from cluster.roster import node_name_of
from cluster.types import Query
from node.system.cooperative import is_yield_due, map_cooperatively, yield_if_due, yield_to_loop

TIMEOUT_S: Final = 2.0
"""For a sign of life from a peer. Only this detects a peer that is frozen rather than dead."""
LATE_PEER_TIMEOUT_S: Final = 0.2
"""The timeout for a peer that missed the previous query, until it responds again."""
SILENCE_S_MAX: Final = 0.5
"""A handler that works for longer without a full batch sends what it has, so that the transport waits on."""
PING: Final = b'{"about": "ping"}'
"""No release knows this query, so each answers it at once."""
BATCH_ROWS_MAX: Final = 100
"""Rows per batch. Encoding one as JSON takes less than a millisecond."""

Rows = Iterable[Any] | AsyncIterator[list[Any]]
"""What a handler returns: its rows, with None wherever it has worked without a result; or batches of its own size."""
RowReducer = Callable[[Any], Any] | None
"""Turns each row into something smaller as it comes, or into None to drop it."""
Parts = list[bytes] | None
"""A peer's response; see `cluster.transport.network.Network.query`."""


class ClusterRows(NamedTuple):
    """The rows of all nodes that responded, and the names of the others."""

    rows: list[Any]
    unreachable: list[str]


class Queries:
    """Asks and answers for `node`. `names`: of the members, by id; live. `send` takes a query to a peer."""

    def __init__(
        self, node: int, names: Mapping[int, str], send: Callable[[int, bytes], Awaitable[Parts]]
    ) -> None:
        self._node = node
        self._member_names = names
        self._send = send
        self._handlers: dict[str, tuple[Any, Callable[[Any], Rows]]] = {}  # by `about`, with the type
        self._is_late_by_peer: dict[int, bool] = {}  # by peer

    def serve[Q: Query](self, kind: type[Q], handler: Callable[[Q], Rows]) -> None:
        assert kind.about not in self._handlers
        self._handlers[kind.about] = (kind, handler)

    async def ask(self, node: int, query: Query) -> list[Any] | None:
        """The rows of one node, which may be this one; None if it does not respond."""
        if node == self._node:
            return await self._ask_self(query)
        parts = await self._ask_peer(node, _encode(query))
        return None if parts is None else await _decode(parts)

    async def ask_all(self, query: Query, keep: RowReducer = None) -> ClusterRows:
        """Ask all nodes at once. The rows of this one come first."""
        responses = asyncio.create_task(self._ask_peers(self._member_names, query, keep))
        reported = ClusterRows(await self._ask_self(query, keep), [])
        for name, rows in (await responses).items():
            if rows is None:
                reported.unreachable.append(name)
            else:
                reported.rows.extend(rows)
        return reported

    def processes_of(self, nodes: Collection[str] = ()) -> dict[int, str]:
        """Their names by id. Without `nodes`, those of all."""
        return {n: name for n, name in self._member_names.items() if not nodes or node_name_of(name) in nodes}

    async def ask_siblings(self, query: Query) -> dict[str, list[Any]]:
        """The rows of this node's other processes, by name."""
        own = node_name_of(self._member_names[self._node])
        responses = await self._ask_peers(self.processes_of([own]), query)
        return {name: rows for name, rows in responses.items() if rows is not None}

    async def answer_peer(self, request: bytes) -> AsyncIterator[bytes]:
        fields = json.loads(request)
        if fields.get("about") in self._handlers:
            kind, _ = self._handlers[fields["about"]]
            query = kind(**{name: fields[name] for name in kind.__match_args__ if name in fields})
            async for batch in self._answer(query):
                yield json.dumps(batch).encode()

    async def _ask_self(self, query: Query, keep: RowReducer = None) -> list[Any]:
        return [row async for batch in self._answer(query) for row in await _reduce_rows(batch, keep)]

    async def _answer(self, query: Query) -> AsyncIterator[list[Any]]:
        rows = self._handlers[query.about][1](query)
        batch: list[Any] = []
        if isinstance(rows, AsyncIterator):
            async for batch in rows:
                yield batch
            return
        now_s = asyncio.get_running_loop().time
        sent_s = now_s()
        for row in rows:
            if row is not None:
                batch.append(row)
            if is_due := is_yield_due():
                await yield_to_loop()
            if len(batch) == BATCH_ROWS_MAX or (is_due and now_s() - sent_s >= SILENCE_S_MAX):
                yield batch
                batch, sent_s = [], now_s()
        yield batch

    async def _ask_peers(
        self, names: Mapping[int, str], query: Query, keep: RowReducer = None
    ) -> dict[str, list[Any] | None]:
        """The responses are decoded one after the other, so that together they take one time slice."""
        request, peers = _encode(query), {node: name for node, name in names.items() if node != self._node}
        responses = await asyncio.gather(*[self._ask_peer(node, request) for node in peers])
        return {
            name: None if parts is None else await _decode(parts, keep)
            for name, parts in zip(peers.values(), responses, strict=True)
        }

    async def _ask_peer(self, node: int, request: bytes) -> Parts:
        """A response that comes after its timeout still shows that the peer is back."""

        def note(sent: asyncio.Future[Parts]) -> None:
            self._is_late_by_peer[node] = sent.cancelled() or sent.result() is None

        pending = asyncio.ensure_future(self._send(node, request))
        pending.add_done_callback(note)
        patience_s = LATE_PEER_TIMEOUT_S if self._is_late_by_peer.get(node) else TIMEOUT_S
        await asyncio.wait([pending], timeout=patience_s / 4)
        while not pending.done():
            ping = asyncio.ensure_future(self._send(node, PING))
            try:
                await asyncio.wait([pending], timeout=patience_s * 3 / 4)
                if not ping.done() or ping.result() is None:
                    break
            finally:
                ping.cancel()
            patience_s = TIMEOUT_S
        if pending.done():
            return pending.result()
        self._is_late_by_peer[node] = True
        return None


def read_row[N: NamedTuple](kind: type[N], row: Sequence[Any] | None) -> N:
    """A named tuple that may have come as JSON. A later release sends more values, and an earlier one fewer or none."""
    make: Callable[..., N] = kind
    return make(*(row or ())[: len(kind._fields)])


def _encode(query: Query) -> bytes:
    """A field that has its default is left out."""
    fields = {name: value for name, value in vars(query).items() if value != getattr(type(query), name, ...)}
    return json.dumps({"about": query.about, **fields}).encode()


async def _decode(parts: list[bytes], keep: RowReducer = None) -> list[Any]:
    rows: list[Any] = []
    for encoded in parts:
        rows += await _reduce_rows(json.loads(encoded), keep)
        await yield_if_due()
    return rows


async def _reduce_rows(rows: list[Any], keep: RowReducer) -> list[Any]:
    return (
        rows
        if keep is None
        else [each for each in await map_cooperatively(keep, rows, at_once=5) if each is not None]
    )
