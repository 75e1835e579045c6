"""Bounds the sockets whose clients owe a part of a handshake: a PROXY header, a step of TLS, a WebSocket's request.

Whoever reaches a port can begin handshakes and never end them. So each client has little time, and if there are too
many, the one that has waited longest is aborted. Each layer has a list of its own: a flood evicts nobody from another.

A client whose bytes the node has not got round to owes nothing. It is neither late nor evicted.
"""

import asyncio
from typing import Final

from node.auth.failed_logins import RejectionLog
from node.config.addresses import Address
from node.limits import HANDSHAKE_TIMEOUT_MS
from node.net.paced_input import paced_input_of

WAITING_MAX: Final = 10_000
"""In each list. As many may come at once after a restart, and one that is evicted returns and evicts the next."""
PARTLY_RECEIVED_MAX: Final = 2_000
"""Those of them that have sent a part. Only these take much memory: up to 40 KiB each."""
TIMEOUT_S: Final = HANDSHAKE_TIMEOUT_MS / 1000


class UnfinishedHandshakes:
    """The waiting sockets of one layer, and the log of those that it refuses.

    Args:
        evicted, late: the reasons for the log. They may name `{count}` and `{seconds}`.
    """

    def __init__(self, rejections: RejectionLog, *, evicted: str, late: str) -> None:
        self._rejection_log = rejections
        self._eviction_text = evicted
        self._timeout_text = late.format(seconds=round(TIMEOUT_S))
        self._waiting: dict[asyncio.Transport, tuple[float, asyncio.TimerHandle]] = {}  # the oldest first
        self._partly_received: dict[asyncio.Transport, None] = {}
        self._waiting_for_node: dict[asyncio.Transport, asyncio.TimerHandle] = {}  # these wait for the node

    def add(self, client: asyncio.Transport, waited_s: float = 0.0) -> None:
        """Wait for a client until `remove`. `waited_s` is what the earlier steps of its handshake have taken."""
        if len(self._waiting) >= WAITING_MAX:
            self._expire(next(iter(self._waiting)), self._eviction_text.format(count=WAITING_MAX))
        loop = asyncio.get_running_loop()
        self._waiting[client] = (
            loop.time(),
            loop.call_later(TIMEOUT_S - waited_s, self._expire, client, self._timeout_text),
        )

    def note_partly_received(self, client: asyncio.Transport) -> None:
        """The node keeps a part of this client's handshake, and waits for the rest."""
        self._partly_received[client] = None
        if len(self._partly_received) > PARTLY_RECEIVED_MAX:
            self.abort(
                next(iter(self._partly_received)), self._eviction_text.format(count=PARTLY_RECEIVED_MAX)
            )

    def remove(self, client: asyncio.Transport) -> float:
        """Wait no longer. Returns how long the wait was; 0 if the client is not in the list."""
        self._partly_received.pop(client, None)
        if client in self._waiting_for_node:
            self._waiting_for_node.pop(client).cancel()
        if client not in self._waiting:
            return 0.0
        since_s, timer = self._waiting.pop(client)
        timer.cancel()
        return asyncio.get_running_loop().time() - since_s

    def _expire(self, client: asyncio.Transport, reason: str) -> None:
        paced = paced_input_of(client)
        if paced is not None and client.is_closing():  # it has given up, which is not worth a line in the log
            self.remove(client)
        elif paced is not None and paced.has_unread:
            self.remove(client)
            self._waiting_for_node[client] = asyncio.get_running_loop().call_later(
                TIMEOUT_S, self._expire, client, self._timeout_text
            )
        else:
            self.abort(client, reason)

    def abort(self, client: asyncio.Transport, reason: str) -> None:
        self.remove(client)
        self.log(client, reason)
        client.abort()

    def log(self, client: asyncio.Transport, reason: str) -> None:
        self._rejection_log.log(f"a client from {peer_of(client)}", reason)

    def close(self) -> None:
        """Abort all that wait, without a line in the log."""
        for client in [*self._waiting, *self._waiting_for_node]:
            self.remove(client)
            client.abort()


def peer_of(client: asyncio.Transport) -> Address:
    return Address(*(client.get_extra_info("peername") or ("", 0))[:2])
