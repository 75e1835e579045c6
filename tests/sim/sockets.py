"""A client's connection to a node of a `SimCluster`, whatever its protocol."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import TYPE_CHECKING

from node.connection.lifecycle import ENDING_STATES
from node.session.flow_control import output_budget
from node.session.interfaces import NETWORK

if TYPE_CHECKING:
    from node.core import NodeCore
    from node.session.clients.client import ClientSession
    from tests.sim.cluster import SimCluster


class SimSocket(ABC):
    """`on_gone` is called when the connection has ended, for whatever reason."""

    kind = NETWORK
    is_closed_by_node = False

    def __init__(self, cluster: SimCluster, node: int, on_gone: Callable[[], None] | None) -> None:
        self.cluster = cluster
        self.node = node
        self.boot = cluster.world.machines[node].boot
        self.on_gone = on_gone
        self.is_open = self.is_writable = True
        self.conn = cluster.connect(self)
        self._paused: list[bytes] | None = None

    @abstractmethod
    def session_type(self, core: NodeCore) -> Callable[..., ClientSession]:
        """What the node's listener makes of the socket."""

    @abstractmethod
    def received(self, data: bytes) -> None:
        """The server's bytes arrived."""

    def send(self, *parts: bytes) -> None:
        """They arrive together, after a moment and after all earlier ones."""
        data = b"".join(parts)
        if data and self.is_open:
            self.cluster.world.after(1, lambda: self._deliver(data))

    def _deliver(self, data: bytes) -> None:
        if not self.is_open:
            return
        if self._paused is not None:
            self._paused.append(data)
            return
        world = self.cluster.world
        sim = world.machines[self.node]
        if sim.paused:
            sim.inbox.append(lambda: self._deliver(data))
            return
        world.note(f"n{self.node}", "client says", self.conn, len(data), "bytes")
        world.touched[self.node] = sim
        core = self.cluster.cores[self.node]
        world.rouse(sim)
        core.lease.check(world.now_ms + sim.clock_ms)
        core.frontend.receive(self.conn, data)
        world.wake(sim)

    @property
    def is_paused(self) -> bool:
        """Whether its node stands still."""
        return self.cluster.world.machines[self.node].paused

    @property
    def is_held_up(self) -> bool:
        """Whether its node does not read what it sends now."""
        return self._paused is not None or self.is_paused

    @property
    def is_ending(self) -> bool:
        """Whether its node has begun to close it. The client is told only after its messages are requeued."""
        core = self.cluster.cores.get(self.node)
        sessions = core.frontend.sessions() if core is not None else ()
        return self.is_closed_by_node or any(
            each.conn == self.conn and each.core.state in ENDING_STATES for each in sessions
        )

    def pause(self) -> None:
        """The server stopped reading."""
        if self._paused is None:
            self._paused = []

    def resume(self) -> None:
        """It reads again."""
        held, self._paused = self._paused, None
        for data in held or []:
            self._deliver(data)

    def set_writable(self, *, is_writable: bool) -> None:
        """The client's socket takes no more for now, or does again."""
        self.is_writable = is_writable
        sim = self.cluster.world.machines[self.node]
        if self.is_open and sim.process is not None and sim.boot == self.boot:
            self.cluster.cores[self.node].frontend.unread(
                self.conn, 0 if is_writable else output_budget.UNREAD_BYTES_MAX + 1
            )
            self.cluster.world.wake(sim)

    def drop(self) -> None:
        """The connection breaks; the server notices."""
        if self.is_open:
            self.ended()
            self.cluster.disconnect(self)

    def hang_up(self, *parts: bytes) -> None:
        """The client says its last words, and closes without waiting for an answer."""
        self.send(*parts)
        self.cluster.world.after(1, self._close)

    def _close(self) -> None:
        if self.is_open and self.is_held_up:
            self.cluster.world.after(10, self._close)
        elif self.is_open:
            self.ended()
            self.cluster.hang_up(self)

    def ended(self) -> None:
        """The connection is no more."""
        if self.is_open:
            self.is_open = False
            if self.on_gone is not None:
                self.on_gone()
