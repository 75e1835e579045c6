"""The budget for the socket buffers of a process. Clients, the HTTP API and links all open their sockets here.

The two pools bound what buffers have beyond their base size. That size itself is not set aside, because most sockets
are empty. Very many blocked or stalled peers can therefore still fill a container, and so can output that a broken
network no longer takes. The memory alarm counts that, and `shed` is the last resort.
"""

import asyncio
import select
import socket
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from time import monotonic
from typing import Final

from node.net.buffers import kernel
from node.net.buffers.pool import Pool
from node.net.buffers.promises import Promises
from node.net.buffers.socket_buffers import ReceiveBuffer, SendBuffer

POOL_DIVISOR: Final = 16
"""Each direction has one of so many parts of the memory limit."""
MEMORY_BYTES_DEFAULT: Final = 512 << 20
"""For a server that runs before the node does."""
MEASUREMENTS_PER_POLL_MAX: Final = 1_000
"""One takes some microseconds."""
SHED_TEXT: Final = (
    "low on memory: this connection holds %d KiB in the buffers of its socket, and the node would be killed; "
    "use fewer connections that are blocked or do not read, or give the node more memory"
)


class BudgetedSocket:
    """One open socket. `end` closes it and tells its peer the reason that it is given, if its protocol can.

    Attributes:
        held: as last measured.
        is_shed: it has been told to end.
    """

    __slots__ = ("_budget", "end", "held", "is_shed", "receiving", "sending", "socket")

    def __init__(
        self, own: socket.socket, budget: SocketBudget, end: Callable[[str], None], *, is_one_of_many: bool
    ) -> None:
        self.socket, self._budget, self.end = own, budget, end
        self.receiving = ReceiveBuffer(own, budget.receiving, budget.promises, is_one_of_many=is_one_of_many)
        self.sending = SendBuffer(own, budget.sending)
        self.held = _NOTHING
        self.is_shed = False

    def await_room(self, on_room: Callable[[], None]) -> bool:
        """If the send buffer is over half full, call `on_room` when that ends. False: it has room now."""
        is_full = 2 * self.sending.held_bytes() > self.sending.size_bytes
        return is_full and self._budget.watch_writable(self, on_room)

    def discard_unsent(self) -> None:
        """Call this before an abort."""
        if self.sending.held_bytes():
            kernel.discard_on_close(self.socket)

    def release(self) -> None:
        """Call this in `connection_lost`."""
        self._budget.remove(self)


_NOTHING: Final = kernel.SocketMemory()


class SocketBudget:
    """Attributes:
    unread_bytes: what the receive buffers hold, as far as `poll` has measured it.
    """

    def __init__(self, memory_bytes: int = MEMORY_BYTES_DEFAULT) -> None:
        self.receiving, self.sending = Pool(0), Pool(0)
        self.promises = Promises()
        self.unread_bytes = self._spare_bytes = 0
        self._sockets: dict[BudgetedSocket, None] = {}
        self._unmeasured: deque[BudgetedSocket] = deque()  # in this round
        self._full: dict[int, Callable[[], None]] = {}  # by file descriptor, whom to tell of room
        self._epoll: select.epoll | None = None  # while any are full
        self.follow_memory(memory_bytes, room_bytes=memory_bytes)

    def follow_memory(self, limit_bytes: int, *, room_bytes: int, spare_bytes: int = 0) -> None:
        """Input gets no more than the node's room for it. Output keeps its pool, because deliveries free memory.

        To keep promises, input may have a whole pool even so, and `spare_bytes` beyond it.
        """
        self._spare_bytes = max(spare_bytes, 0)
        self.sending.bytes_max = limit_bytes // POOL_DIVISOR
        self.receiving.bytes_max = min(self.sending.bytes_max, room_bytes)

    def add(self, own: socket.socket, end: Callable[[str], None]) -> BudgetedSocket:
        """Call this in `connection_made`."""
        are_many = len(self._sockets) * kernel.KERNEL_DEFAULT_BYTES > self.receiving.bytes_max
        added = BudgetedSocket(own, self, end, is_one_of_many=are_many)
        self._sockets[added] = None
        return added

    def remove(self, closed: BudgetedSocket) -> None:
        self._sockets.pop(closed, None)
        self.receiving.remove(closed.receiving)
        self.promises.remove(closed.receiving)
        self.sending.remove(closed.sending)
        self.unread_bytes -= closed.held.received
        closed.held, closed.end = _NOTHING, _ignore  # its protocol refers to it, and that would be a cycle
        if (descriptor := closed.socket.fileno()) in self._full:
            self._stop_watching(descriptor)

    def poll(self, charged_bytes: int) -> None:
        """Call this a few times a second, with what the kernel charges for sockets. Few bytes need no measurement."""
        now_s = monotonic()
        self.receiving.poll(now_s)
        self.sending.poll(now_s)
        input_bytes_max = self.sending.bytes_max + self._spare_bytes
        self.promises.poll(now_s, lent_bytes_max=input_bytes_max - self.receiving.size_bytes)
        if not self._unmeasured and max(charged_bytes, self.unread_bytes) > self.receiving.bytes_max:
            self._unmeasured.extend(self._sockets)
        count = min(len(self._unmeasured), MEASUREMENTS_PER_POLL_MAX)
        self._measure([self._unmeasured.popleft() for _ in range(count)])

    def _measure(self, sockets: Iterable[BudgetedSocket]) -> None:
        for each in sockets:
            if each in self._sockets:
                before, each.held = each.held, kernel.held(each.socket)
                self.unread_bytes += each.held.received - before.received

    def shed(self, excess_bytes: int) -> int:
        """End the connections that hold most until so many bytes are free. Returns their number.

        It ends none if the sockets hold less than that, because then it would not save the node.
        """
        self._measure(self._sockets)
        if sum([sum(each.held) for each in self._sockets]) < excess_bytes:
            return 0
        excess_bytes -= sum([sum(each.held) for each in self._sockets if each.is_shed])
        count = 0
        for each in sorted(self._sockets, key=lambda each: -sum(each.held)):
            if excess_bytes <= 0:
                break
            if not each.is_shed:
                each.is_shed = True
                count += 1
                excess_bytes -= sum(each.held)
                each.end(SHED_TEXT % (sum(each.held) >> 10))
        return count

    def watch_writable(self, full: BudgetedSocket, on_room: Callable[[], None]) -> bool:
        """The event loop watches a socket only while it has output of its own. False: no descriptor is left for it."""
        descriptor = full.socket.fileno()
        if descriptor not in self._full:
            with suppress(OSError):
                if self._epoll is None:
                    self._epoll = select.epoll()
                    asyncio.get_running_loop().add_reader(self._epoll.fileno(), self._on_writable)
                self._epoll.register(descriptor, select.EPOLLOUT)
                self._full[descriptor] = on_room
        return descriptor in self._full

    def _on_writable(self) -> None:
        assert self._epoll is not None, "its reader ends with it"
        for on_room in [self._stop_watching(descriptor) for descriptor, _ in self._epoll.poll(0)]:
            on_room()

    def _stop_watching(self, descriptor: int) -> Callable[[], None]:
        assert self._epoll is not None, "it lasts while any socket is full"
        self._epoll.unregister(descriptor)
        on_room = self._full.pop(descriptor)
        if not self._full:
            asyncio.get_running_loop().remove_reader(self._epoll.fileno())
            self._epoll.close()
            self._epoll = None
        return on_room


def _ignore(_reason: str) -> None:
    pass
