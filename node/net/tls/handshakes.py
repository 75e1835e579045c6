"""The TLS handshakes in flight: those that wait for their clients, and the threads that compute the others.

A handshake computes for up to some milliseconds, which the event loop does not have. So a few threads do it; OpenSSL
releases the GIL. A client waits as long for a thread, in each step, as the node waits for the client in all together.
"""

import asyncio
import os
import ssl
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from node.auth.failed_logins import RejectionLog
from node.net.handshake_queue import HandshakeQueue, HandshakeStep
from node.net.unfinished_handshakes import TIMEOUT_S, UnfinishedHandshakes

THREADS_MAX = 4
"""Handshakes that are computed at once, and never on more than half of the cores: the others are for messages."""
STEPS_PER_THREAD_MAX = 4
"""Steps submitted to a thread in advance, so that it need not wait for the event loop. Nothing can overtake them."""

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


class TooBusyError(Exception):
    """No thread had time for a step of a handshake."""


class Handshakes:
    """`connections` counts all open TLS connections, during and after their handshakes."""

    def __init__(self) -> None:
        self.connections = 0
        self.unfinished = UnfinishedHandshakes(
            RejectionLog("clients with TLS"),
            evicted="it was silent while too many others began a handshake",
            late="its handshake takes longer than {seconds} s",
        )
        threads = max(1, min(THREADS_MAX, (os.cpu_count() or 1) // 2))
        self._threads = ThreadPoolExecutor(threads, "tls")
        self._steps = HandshakeQueue()
        self._free_slots = threads * STEPS_PER_THREAD_MAX

    def close(self) -> None:
        """Abort the waiting clients, and cancel the steps that have not begun."""
        self.unfinished.close()
        self._steps = HandshakeQueue()
        self._threads.shutdown(wait=False, cancel_futures=True)

    def compute(
        self, address: str, run: Callable[[], bool], done: Callable[[bool | Exception], None]
    ) -> None:
        """Run a handshake step in a thread. `done` gets its result or exception, or a TooBusyError.

        `address` is the client's, without the port.
        """
        evicted = self._steps.add(address, HandshakeStep(run, done, time.monotonic()))
        if evicted is not None:
            evicted.done(TooBusyError())
        self._dispatch()

    def _dispatch(self) -> None:
        while self._free_slots and (step := self._steps.take()):
            if time.monotonic() - step.since_s > TIMEOUT_S:
                step.done(TooBusyError())
                continue
            self._free_slots -= 1
            future = asyncio.get_running_loop().run_in_executor(self._threads, step.run)
            future.add_done_callback(partial(self._on_step_done, step))

    def _on_step_done(self, step: HandshakeStep, future: asyncio.Future[bool]) -> None:
        if future.cancelled():
            return  # the node ends
        self._free_slots += 1
        self._dispatch()
        error = future.exception()
        step.done(error if isinstance(error, Exception) else future.result())
