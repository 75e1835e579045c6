"""A TCP connection in a simulated world, as the transport of a node's `ClientSocket`."""

import asyncio
from collections import deque
from collections.abc import Callable
from unittest.mock import patch

from node.net import client_socket
from tests.sim.world import World

READ_BYTES_MAX = 64 << 10


class Link(asyncio.Transport):
    """It has no buffers of a kernel: what one side does not read waits at the other.

    Attributes:
        is_open: False once the node has closed its side.
    """

    def __init__(
        self,
        world: World,
        new_socket: Callable[[], asyncio.Protocol],
        peer: tuple[str, int],
        on_data: Callable[[bytes], None],
    ) -> None:
        super().__init__({"peername": peer, "sockname": ("127.0.0.1", 1)})
        self.is_open = True
        self._world, self._on_data = world, on_data
        self._to_node: deque[bytes] = deque()  # b"" is the end of the stream
        self._to_client = bytearray()
        self._is_node_reading = self._is_client_reading = True
        self._is_behind = self._is_lost = False
        self._behind_bytes = 0
        world.after(0, lambda: self.accept(new_socket()))

    def accept(self, socket: asyncio.Protocol) -> None:
        self._socket = socket
        socket.connection_made(self)

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._socket

    # The client's side

    def send(self, data: bytes) -> None:
        self._to_node += [data[at : at + READ_BYTES_MAX] for at in range(0, len(data), READ_BYTES_MAX)]
        self._world.after(1, self._feed_node)

    def hang_up(self) -> None:
        """The node notices when it has read all that came before."""
        self._to_node.append(b"")
        self._world.after(1, self._feed_node)

    def reset(self) -> None:
        """The node notices at once, as by a write that fails."""
        self._world.after(1, self.abort)

    def stop_listening(self) -> None:
        self._on_data = lambda _: None

    def set_reading(self, *, is_reading: bool) -> None:
        self._is_client_reading = is_reading
        self._world.after(1, self._feed_client)

    def read_all_but(self, left_bytes: int) -> None:
        """For a client that does not read otherwise, and stays behind."""
        if data := bytes(self._to_client[:-left_bytes]):
            del self._to_client[:-left_bytes]
            self._on_data(data)

    @property
    def unsent_bytes(self) -> int:
        """What the node has not read."""
        return sum(map(len, self._to_node))

    def _feed_node(self) -> None:
        if self._to_node and self._is_node_reading and not self._is_lost:
            if data := self._to_node.popleft():
                self._read(data)
                self._world.after(1, self._feed_node)
            else:
                self.abort()

    def _read(self, data: bytes) -> None:
        """It takes no time. A busy machine must not pause a socket, because the pause would pass in simulated time."""
        with patch.object(client_socket, "perf_counter", lambda: 0.0):
            self._socket.data_received(data)

    def _feed_client(self) -> None:
        if self._to_client and self._is_client_reading:
            data, self._to_client = bytes(self._to_client), bytearray()
            self._on_data(data)
            if self._is_behind and not self._is_lost:
                self._is_behind = False
                self._socket.resume_writing()

    # The node's side

    def writelines(self, list_of_data: list[bytes]) -> None:
        self._to_client += b"".join(list_of_data)
        self._world.after(0, self._feed_client)
        if not (self._is_client_reading or self._is_behind) and len(self._to_client) > self._behind_bytes:
            self._is_behind = True
            self._socket.pause_writing()

    def get_write_buffer_size(self) -> int:
        return len(self._to_client)

    def set_write_buffer_limits(self, high: int = 0, low: int | None = None) -> None:
        self._behind_bytes = high

    def pause_reading(self) -> None:
        self._is_node_reading = False

    def resume_reading(self) -> None:
        self._is_node_reading = True
        self._world.after(1, self._feed_node)

    def is_closing(self) -> bool:
        return self._is_lost

    def write_eof(self) -> None:
        self.is_open = False
        self.hang_up()

    def abort(self) -> None:
        if not self._is_lost:
            self.is_open, self._is_lost = False, True
            self._world.after(0, lambda: self._socket.connection_lost(None))
