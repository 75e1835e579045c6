"""Admits new clients at the pace at which their logins end, whatever their protocols and layers are.

A client takes a slot with its first bytes, so a silent socket has none. Without a slot it waits at no cost, and without
a deadline. A node that began all logins at once would finish each only after its client has given up.
"""

import asyncio
from time import monotonic
from typing import Final, Protocol

from cluster.membership.overload import Overload
from cluster.pacer import Pacer
from node.connection.lifecycle import HANDSHAKE, LOGGING_IN
from node.net.handshake_queue import HandshakeQueue
from node.session.frontend import Frontend

SLOTS_MAX: Final = 512
"""With a whole core. Logins that proceed together share their rounds of consensus."""
SLOTS_MIN: Final = 32
SLOT_HOLD_S: Final = 1.0
"""With a whole core. A login that takes longer waits for its client or for a backend, and goes on without a slot."""
BUSY_SLOT_HOLD_S: Final = 30.0
"""The same for a login that waits for a busy cluster."""
POLL_S: Final = 0.02
"""Slots are handed on in cohorts, so often."""


class NewClient(Protocol):
    conn: int  # 0 while its layers shake hands

    def flush(self) -> None:
        """Handle what the client has sent."""


class LoginAdmission:
    def __init__(self, pacer: Pacer, load: Overload, frontend: Frontend) -> None:
        self._pacer = pacer
        self._overload = load
        self._frontend = frontend
        self._admitted_s: dict[NewClient, float] = {}  # slots are freed only when somebody needs one
        self._waiting = HandshakeQueue[NewClient]()
        self._is_polling = False

    def try_admit(self, client: NewClient) -> bool:
        """Sessions that exist go first: while any of them waits, a new client must `wait`."""
        if self._waiting or self._pacer.waiting or len(self._admitted_s) >= self._slot_limit:
            return False
        self._admitted_s[client] = monotonic()
        return True

    def wait(self, client: NewClient, address: str) -> None:
        self._waiting.add(address, client)
        if not self._is_polling:
            self._is_polling = True
            self._pacer.defer(self._poll)

    def remove(self, client: NewClient) -> None:
        self._admitted_s.pop(client, None)
        self._waiting.discard(client)

    @property
    def _slot_limit(self) -> int:
        return max(SLOTS_MIN, round(SLOTS_MAX * self._overload.processor_share))

    def _poll(self) -> None:
        now_s, slots = monotonic(), self._slot_limit
        slowness = SLOTS_MAX / slots
        holds_s = {
            HANDSHAKE: SLOT_HOLD_S * slowness,
            LOGGING_IN: BUSY_SLOT_HOLD_S if self._overload.is_busy else SLOT_HOLD_S,
        }
        self._admitted_s = {
            client: since_s
            for client, since_s in self._admitted_s.items()
            if now_s - since_s
            < holds_s.get(self._frontend.state_of(client.conn) if client.conn else HANDSHAKE, 0)
        }
        cohort = [self._waiting.take() for _ in range(min(len(self._waiting), slots - len(self._admitted_s)))]
        for client in reversed(cohort):  # those of one address in the order in which they came
            self._admitted_s[client] = now_s
            self._frontend.admit(client.conn)
            self._pacer.defer(client.flush)
        self._is_polling = bool(self._waiting)
        if self._is_polling:
            asyncio.get_running_loop().call_later(POLL_S * slowness, self._pacer.defer, self._poll)
