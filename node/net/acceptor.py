"""Accepts the connections of clients, as long as there are file descriptors for them (`file_descriptors`).

The event loop's own server accepts one client in a turn, and closes a refused one only some turns later.
"""

import asyncio
import contextlib
import socket
import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from cluster.pacer import Pacer
from node.auth.failed_logins import RejectionLog
from node.config.addresses import Address
from node.net.layer import ProtocolFactory
from node.net.paced_input import PacedInput
from node.system.file_descriptors import REMEDY, budget

BACKLOG: Final = 65535
"""Linux lowers it to net.core.somaxconn."""
ACCEPTS_PER_TURN_MAX: Final = 64
"""Clients that are accepted on one socket in one turn. After the failure of a node thousands come at once."""
BACKOFF_S: Final = 0.1
"""If the kernel cannot accept a client, the client stays in the backlog. Without a pause the loop would spin."""
ALARM_DURATION_S: Final = 60.0
"""The alarm stays on for this time after the last refusal."""


class Acceptor:
    """The listening sockets for clients.

    While the node `is_cut_off`, a client is closed as it is accepted. The front end would take several passes of the
    event loop to refuse it, and a starved node takes seconds for each.
    """

    def __init__(
        self,
        rejections: RejectionLog,
        pacer: Pacer,
        is_cut_off: Callable[[], bool],
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self._is_cut_off = is_cut_off
        self._rejection_log = rejections
        self._pacer = pacer
        self._now_s = now_s
        self._listening_sockets: list[socket.socket] = []
        self._opening_tasks: set[asyncio.Task[None]] = set()
        self._last_refusal_reason = ""
        self._alarm_until_s = 0.0

    def start(self, listening: socket.socket, factory: ProtocolFactory) -> None:
        """Accept clients on a socket that is bound already. It belongs to the acceptor from now on."""
        listening.setblocking(False)
        listening.listen(BACKLOG)
        self._listening_sockets.append(listening)
        self._add_reader(listening, factory)

    def close(self, only: Iterable[socket.socket] | None = None) -> None:
        for listening in list(self._listening_sockets if only is None else only):
            self._listening_sockets.remove(listening)
            asyncio.get_running_loop().remove_reader(listening.fileno())
            listening.close()

    def alarm(self) -> str | None:
        """The text of the alarm; None unless a client was recently refused for lack of descriptors."""
        return (
            f"clients are refused: {self._last_refusal_reason}"
            if self._now_s() < self._alarm_until_s
            else None
        )

    def _add_reader(self, listening: socket.socket, factory: ProtocolFactory) -> None:
        if listening in self._listening_sockets:
            asyncio.get_running_loop().add_reader(listening.fileno(), self._on_ready, listening, factory)

    def _on_ready(self, listening: socket.socket, factory: ProtocolFactory) -> None:
        """New clients stay in the kernel's backlog until those that wait in the node have been served."""
        if self._pacer.waiting and not self._is_cut_off():
            asyncio.get_running_loop().remove_reader(listening.fileno())
            self._pacer.defer(partial(self._resume, listening, factory))
        else:
            self._accept(listening, factory)

    def _resume(self, listening: socket.socket, factory: ProtocolFactory) -> None:
        if listening in self._listening_sockets:
            self._add_reader(listening, factory)
            self._accept(listening, factory)

    def _accept(self, listening: socket.socket, factory: ProtocolFactory) -> None:
        loop, shares = asyncio.get_running_loop(), budget()
        for _ in range(ACCEPTS_PER_TURN_MAX):
            try:
                client, peer = listening.accept()
            except BlockingIOError:
                return
            except ConnectionError:
                continue  # the client has gone already
            except OSError as error:
                self._refuse("a client", f"the system cannot accept it ({error.strerror})")
                loop.remove_reader(listening.fileno())
                loop.call_later(BACKOFF_S, self._add_reader, listening, factory)
                return
            if self._is_cut_off():
                _turn_away(client)
                continue
            if client.fileno() >= shares.reserve_from:
                client.close()
                reason = f"of {shares.limit} file descriptors, only the node's reserve is left: {REMEDY}"
                self._refuse(f"a client from {Address(*peer[:2])}", reason)
                continue
            task = loop.create_task(_open(client, peer[:2], factory))
            self._opening_tasks.add(task)
            task.add_done_callback(self._opening_tasks.discard)

    def _refuse(self, who: str, reason: str) -> None:
        self._last_refusal_reason, self._alarm_until_s = reason, self._now_s() + ALARM_DURATION_S
        self._rejection_log.log(who, reason)


def _turn_away(client: socket.socket) -> None:
    """The client reads an orderly end. A close alone would be a reset if its first bytes have arrived."""
    with client, contextlib.suppress(OSError):
        client.shutdown(socket.SHUT_WR)


async def _open(client: socket.socket, peer: tuple[str, int], factory: ProtocolFactory) -> None:
    protocol = factory()
    if isinstance(protocol, PacedInput):
        protocol.accepted, protocol.accepted_from = client, peer
    try:
        client.setblocking(False)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await asyncio.get_running_loop().connect_accepted_socket(lambda: protocol, client)
    except OSError:
        client.close()  # the client has gone already
