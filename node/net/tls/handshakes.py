"""All TLS handshakes that a node has under way: how many there may be, for how long, and who computes them.

A handshake computes for up to some milliseconds, which the event loop does not have. So a few threads do it; OpenSSL
needs no interpreter meanwhile. Whoever reaches the port can begin handshakes and never end them. So each client has
little time for its part, and if there are too many, the one that has been silent for longest is cut.
"""

import asyncio
import os
import ssl
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final, Protocol

from node.auth.failed_logins import RejectionLog
from node.net.tls.handshake_queue import HandshakeQueue, HandshakeStep

HANDSHAKES_MAX = 2_000
"""Handshakes that wait for their clients. Each takes up to 40 KiB of memory."""
TIMEOUT_S = 10.0
"""How long a node waits for the client, in all steps of a handshake together, and a client for one step of the node."""
THREADS_MAX = 4
"""Handshakes that are computed at once, and never on more than half of the cores: the others are for messages."""
READ_AHEAD_MAX = 4
"""Steps that a thread has before it, so that it need not wait for the event loop. Nothing can overtake them."""

_REASONS: Final = {
    "UNSUPPORTED_PROTOCOL": "it speaks no newer TLS than 1.1",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "it has shown no certificate, and tls_client_certificate = required",
    "TLSV1_ALERT_UNKNOWN_CA": "it does not trust the authority of this node's certificate",
    "SSLV3_ALERT_BAD_CERTIFICATE": "it does not accept this node's certificate",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": "it does not accept this node's certificate",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "this node's certificate has expired",
}
"""What an operator is told, by the reason that OpenSSL gives."""


def describe(error: ssl.SSLError) -> str:
    """Why a client is not let in, for the log."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not accepted: {error.verify_message}"
    reason = error.reason or str(error)
    return _REASONS.get(reason) or f"TLS fails: {reason.replace('_', ' ').lower()}"


class TooBusyError(Exception):
    """No thread had time for a step of a handshake."""


class Unfinished(Protocol):
    """A socket whose handshake is not done. Its `timeout_s` is what is left of `TIMEOUT_S`."""

    timeout_s: float

    @property
    def peer(self) -> str:
        """Address and port of the client."""

    def abort(self) -> None:
        """Cut the connection."""


class Handshakes:
    """See the module.

    Attributes:
        connections: that are open, in their handshakes or after them.
    """

    def __init__(self) -> None:
        self.connections = 0
        self._waiting: dict[
            Unfinished, tuple[float, asyncio.TimerHandle]
        ] = {}  # the longest silent one first
        threads = max(1, min(THREADS_MAX, (os.cpu_count() or 1) // 2))
        self._threads = ThreadPoolExecutor(threads, "tls")
        self._steps = HandshakeQueue()
        self._room = threads * READ_AHEAD_MAX  # for steps that the threads may still get
        self._refusals = RejectionLog("clients with TLS")

    def close(self) -> None:
        """Cut all that wait. Steps that have not begun are never computed."""
        for client in list(self._waiting):
            self.heard(client)
            client.abort()
        self._steps = HandshakeQueue()
        self._threads.shutdown(wait=False, cancel_futures=True)

    def wait_for(self, client: Unfinished) -> None:
        """It is the client's turn to say something."""
        if len(self._waiting) >= HANDSHAKES_MAX:
            self._cut(next(iter(self._waiting)), "it was silent while too many others began a handshake")
        loop = asyncio.get_running_loop()
        late = f"its handshake takes longer than {TIMEOUT_S:.0f} s"
        timer = loop.call_later(client.timeout_s, self._cut, client, late)
        self._waiting[client] = loop.time(), timer

    def heard(self, client: Unfinished) -> None:
        """The client has said something, or has gone."""
        since_s, timer = self._waiting.pop(client, (0.0, None))
        if timer is not None:
            timer.cancel()
            client.timeout_s -= asyncio.get_running_loop().time() - since_s

    def compute(
        self, address: str, take: Callable[[], bool], done: Callable[[bool | Exception], None]
    ) -> None:
        """Take a step of a handshake in a thread, and tell `done` what came of it, if only a TooBusyError.

        Args:
            address: of the client, without the port.
            take, done: see Step.
        """
        late = self._steps.add(address, HandshakeStep(take, done, time.monotonic()))
        if late is not None:
            late.done(TooBusyError())
        self._hand_out()

    def _hand_out(self) -> None:
        while self._room and (step := self._steps.take()):
            if time.monotonic() - step.since_s > TIMEOUT_S:
                step.done(TooBusyError())
                continue
            self._room -= 1
            taken = asyncio.get_running_loop().run_in_executor(self._threads, step.take)
            taken.add_done_callback(partial(self._taken, step))

    def _taken(self, step: HandshakeStep, taken: asyncio.Future[bool]) -> None:
        if taken.cancelled():
            return  # the node ends
        self._room += 1
        self._hand_out()
        error = taken.exception()
        step.done(error if isinstance(error, Exception) else taken.result())

    def refuse(self, client: Unfinished, reason: str) -> None:
        """Tell the log why a client does not get in."""
        self._refusals.log(f"a client from {client.peer}", reason)

    def _cut(self, client: Unfinished, reason: str) -> None:
        self.heard(client)
        self.refuse(client, reason)
        client.abort()
