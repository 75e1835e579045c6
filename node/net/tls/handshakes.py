"""The TLS handshakes in flight: those that wait for their clients, and the threads that compute the others.

A handshake computes for up to some milliseconds, which the event loop does not have. So a few threads do it; OpenSSL
releases the GIL. They take the steps in batches: to wake a thread costs a good part of a step.
"""

import asyncio
import os
import ssl
from concurrent.futures import ThreadPoolExecutor
from typing import Final, Protocol

from node.auth.failed_logins import RejectionLog
from node.net.handshake_queue import HandshakeQueue
from node.net.unfinished_handshakes import UnfinishedHandshakes

THREADS_MAX = 4
"""Handshakes that are computed at once, and never on more than half of the cores: the others are for messages."""
BATCH_STEPS_MAX = 32
"""Steps that a thread takes at once, so that it need not wait for a busy event loop. Nothing can overtake them."""

_REASONS: Final = {
    "UNSUPPORTED_PROTOCOL": "it speaks no newer TLS than 1.1",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "it has shown no certificate, and tls_client_certificate = required",
    "TLSV1_ALERT_UNKNOWN_CA": "it does not trust the CA of this node's certificate",
    "SSLV3_ALERT_BAD_CERTIFICATE": "it does not accept this node's certificate",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": "it does not accept this node's certificate",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "this node's certificate has expired",
}
"""Log texts, by OpenSSL's reason code."""


def describe(error: ssl.SSLError) -> str:
    """Why a client is rejected, for the log."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not accepted: {error.verify_message}"
    reason = error.reason or str(error)
    return _REASONS.get(reason) or f"TLS fails: {reason.replace('_', ' ').lower()}"


class Handshake(Protocol):
    def is_abandoned(self) -> bool:
        """Whether the client has gone, so that the next step would be in vain. Then its socket is closed."""

    def compute_step(self) -> bool | Exception:
        """Called in a thread. Returns whether the handshake is done, or why it has failed."""

    def on_step_done(self, result: bool | Exception) -> None: ...


class HandshakePool:
    """`connections` counts all open TLS connections, during and after their handshakes."""

    def __init__(self) -> None:
        self.connections = 0
        self.unfinished = UnfinishedHandshakes(
            RejectionLog("clients with TLS"),
            evicted="it was silent while too many others began a handshake",
            late="its handshake takes longer than {seconds} s",
        )
        threads = max(1, min(THREADS_MAX, (os.cpu_count() or 1) // 2))
        self._executor = ThreadPoolExecutor(threads, "tls")
        self._queued_steps = HandshakeQueue[Handshake]()
        self._free_threads = threads

    def close(self) -> None:
        """Abort the waiting clients, and cancel the steps that have not begun."""
        self.unfinished.close()
        self._queued_steps = HandshakeQueue()
        self._executor.shutdown(wait=False, cancel_futures=True)

    def schedule_step(self, address: str, handshake: Handshake) -> None:
        """Have a thread take the next step. `address` is the client's, without the port."""
        if not self._queued_steps:
            asyncio.get_running_loop().call_soon(self._dispatch)
        self._queued_steps.add(address, handshake)

    def discard(self, handshake: Handshake) -> None:
        self._queued_steps.discard(handshake)

    def _dispatch(self) -> None:
        steps = self._queued_steps
        while self._free_threads and steps:
            taken = [steps.take() for _ in range(min(-(-len(steps) // self._free_threads), BATCH_STEPS_MAX))]
            batch = [each for each in taken if not each.is_abandoned()]
            self._free_threads -= 1
            self._executor.submit(self._compute_batch, batch, asyncio.get_running_loop())

    def _compute_batch(self, batch: list[Handshake], loop: asyncio.AbstractEventLoop) -> None:
        results = [each.compute_step() for each in batch]
        loop.call_soon_threadsafe(self._on_batch_done, batch, results)

    def _on_batch_done(self, batch: list[Handshake], results: list[bool | Exception]) -> None:
        self._free_threads += 1
        loop = asyncio.get_running_loop()
        for handshake, result in zip(batch, results, strict=True):
            loop.call_soon(handshake.on_step_done, result)  # so that a bug in one leaves the others alone
        loop.call_soon(self._dispatch)
