"""Asks all nodes at once. A node that is down is left out, and named."""

import asyncio
import json
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from node.management.stats.local import CLOSED, ROWS_MAX, LocalStats
from node.management.stats.message_stats import add
from node.management.stats.time_series import Key, key_of
from node.session.client import Kind, Row
from node.session.counters import Counted
from node.system.cooperative import yield_if_due

logger = logging.getLogger(__name__)

LOGGED_MAX: Final = 500
"""Characters of a reason that the log has."""
TRAFFIC_S: Final = 2.0
"""Counters are asked for again after this time. Whoever asks sooner gets the same ones."""
KEYS_MAX: Final = 500
"""Series in one question."""

TIMEOUT_S: Final = 2.0
"""A node has so long for its answer. One that is frozen, and not dead, is noticed by this alone."""
SILENT_S_MAX: Final = 0.2
"""A node that has not answered the last question has so long."""

Ask = Callable[[int, bytes], Awaitable[list[bytes] | None]]
"""Asks a peer; see `cluster.transport.network.Network.query`."""
Changes = dict[Key, dict[str, list[tuple[int, int]]]]
"""For each series and each of its columns: at the time with which index it has changed, and by how much."""


class Reported(NamedTuple):
    """Args: rows: of all nodes that answered; silent: the names of the others."""

    rows: list[Any]
    silent: list[str]


class ClusterTraffic:
    """What all nodes have counted, together.

    Attributes:
        silent: nodes that did not answer: what they have counted is missing.
        open: connections and channels that are open.
        held: messages that are ready, those that are unacked, and the consumers of the exclusive queues; by uid.
    """

    def __init__(self, silent: list[str]) -> None:
        self.silent = silent
        self.open: dict[str, int] = {"connections": 0, "channels": 0}
        self.held: dict[int, tuple[int, int, int]] = {}
        self._counted: dict[tuple[str, Any], list[Counted]] = {}  # by each node that has counted something

    def take(self, rows: list[Any]) -> None:
        """Add some of what a node has said."""
        for kind, name, found in rows:
            if kind == "open":
                self.open[name] += found
            elif kind == "held":
                self.held[name] = found
            else:
                self._counted.setdefault(key_of(kind, name), []).append(found)

    @property
    def churn(self) -> Counted:
        """How often connections, channels and queues came and went."""
        return add(self._counted.get(("churn", ""), []))

    def queue(self, uid: int) -> Counted:
        """Of a queue."""
        return add(self._counted.get(("queue", uid), []))

    def growth(self, key: Key) -> dict[str, float]:
        """How fast the numbers of messages change in an exclusive queue, or in those of a vhost."""
        return {name: rate for name, (_, rate) in add(self._counted.get(key, [])).items()}

    def exchange(self, vhost: str, name: str) -> Counted:
        """Of an exchange."""
        return add(self._counted.get(("exchange", (vhost, name)), []))

    def vhosts(self, names: Iterable[str]) -> Counted:
        """Of some vhosts, together."""
        return add([each for name in names for each in self._counted.get(("vhost", name), [])])


class ClusterStats:
    """See the module.

    Args:
        here: answers for this node. Also an attribute.
        peers: the names of the other nodes, by number.
        ask: asks one of them.
    """

    def __init__(self, here: LocalStats, peers: Mapping[int, str], ask: Ask) -> None:
        self.local = here
        self._peers = {name: _Peer(partial(ask, node)) for node, name in peers.items()}
        self._traffic: dict[
            bool, tuple[float, asyncio.Task[ClusterTraffic]]
        ] = {}  # until when, with queues or not

    async def clients(self, kind: Kind, connection: str | None = None) -> Reported:
        """The connections of the cluster, or their channels or consumers.

        Args:
            connection: the name of the only one that is wanted. Nodes of an older release tell of all.
        """
        question = {"about": kind}
        return await self.query(question if connection is None else {**question, "connection": connection})

    async def consumers(self, vhost: str, queue: str) -> Reported:
        """The consumers of one queue. Nodes of older releases tell all consumers."""
        return await self.query({"about": "consumers", "queue": [vhost, queue]})

    async def nodes(self) -> Reported:
        """What each node says of itself."""
        return await self.query({"about": "node"})

    async def close(self, connection: str, reason: str, user: str) -> bool:
        """Close a connection by its name. False: no node that answers has it.

        Args:
            connection: its name.
            reason: what the client is told; "": what RabbitMQ says.
            user: who wants it, for the log.
        """
        logger.info("user %r closes connection %r: %s", user, connection, (reason or CLOSED)[:LOGGED_MAX])
        return bool((await self.query({"close": connection, "reason": reason})).rows)

    async def traffic(self, queues: Sequence[int] | None = None) -> ClusterTraffic:
        """The counters of the cluster, at most `TRAFFIC_S` old.

        Args:
            queues: the uids of those whose counters are needed; None: all. Each takes some time of each node.
        """
        if queues:
            return await self._ask_traffic({"about": "traffic", "queues": list(queues)})
        has_queues = queues is None
        now_s = asyncio.get_running_loop().time()
        known = self._traffic.get(has_queues)
        if known is None or now_s >= known[0]:
            question = {"about": "traffic"} if has_queues else {"about": "traffic", "queues": []}
            known = self._traffic[has_queues] = (
                now_s + TRAFFIC_S,
                asyncio.create_task(self._ask_traffic(question)),
            )
        # Whoever gives up waiting must not take the answer from the others that wait for it.
        return await asyncio.shield(known[1])

    async def samples(self, keys: Sequence[Key], times_s: Sequence[int]) -> Changes:
        """How these series have changed in the whole cluster. Nodes of older releases have none."""
        changes: Changes = {}
        for is_replicated in (True, False):
            wanted = [key for key in keys if key[0].startswith("replicated") == is_replicated]
            for start in range(0, len(wanted), KEYS_MAX):
                some = wanted[start : start + KEYS_MAX]
                question = {"about": "samples", "keys": some, "times": list(times_s)}
                rows = await self._ask_here(question) if is_replicated else (await self.query(question)).rows
                for number, index, changed in rows:
                    for name, change in changed.items():
                        changes.setdefault(some[number], {}).setdefault(name, []).append((index, change))
                    await yield_if_due()
        return changes

    def growth(self, key: Key, traffic: ClusterTraffic) -> dict[str, float]:
        """How fast the numbers of messages in a series change."""
        return self.local.samples.rates(key) if key[0].startswith("replicated") else traffic.growth(key)

    async def _ask_here(self, question: Row) -> list[Any]:
        return [row async for part in self.local.answer(question) for row in part]

    async def _ask_traffic(self, question: Row) -> ClusterTraffic:
        answer = await self.query(question)
        traffic = ClusterTraffic(answer.silent)
        for start in range(0, len(answer.rows), ROWS_MAX):
            traffic.take(answer.rows[start : start + ROWS_MAX])
            await yield_if_due()
        return traffic

    async def query(self, question: Row) -> Reported:
        """Ask all nodes at once, this one too."""
        asked = json.dumps(question).encode()
        answers = asyncio.gather(*[peer.ask(asked) for peer in self._peers.values()])
        rows = await self._ask_here(question)
        silent = []
        for name, parts in zip(self._peers, await answers, strict=True):
            if parts is None:
                silent.append(name)
                continue
            for encoded in parts:
                rows += json.loads(encoded)
                await yield_if_due()
        return Reported(rows, silent)


class _Peer:
    """Another node. Whoever asks waits for it once, and hardly at all after that, until it answers again."""

    def __init__(self, ask: Callable[[bytes], Awaitable[list[bytes] | None]]) -> None:
        self._ask = ask
        self._is_silent = False

    async def ask(self, question: bytes) -> list[bytes] | None:
        asking = asyncio.ensure_future(self._ask(question))
        asking.add_done_callback(self._note)
        done, _ = await asyncio.wait([asking], timeout=SILENT_S_MAX if self._is_silent else TIMEOUT_S)
        if done:
            return asking.result()
        self._is_silent = True
        return None

    def _note(self, asking: "asyncio.Future[list[bytes] | None]") -> None:
        self._is_silent = asking.cancelled() or asking.result() is None


async def answer_peer(here: LocalStats, question: bytes) -> AsyncIterator[bytes]:
    """Reported a question that another node has asked with `ClusterStats.query`."""
    async for part in here.answer(json.loads(question)):
        yield json.dumps(part).encode()
