"""What a transport does that has no socket behind it."""

import asyncio
from collections.abc import Iterable, Mapping
from typing import Any, Final


class NullTransport(asyncio.Transport):
    """As it is, it brings `protocol` nothing, and drops what is written. Every way to close it is an abort."""

    def __init__(
        self, protocol: asyncio.Protocol, extra: Mapping[str, Any], *, is_closed: bool = False
    ) -> None:
        super().__init__(extra)
        self._protocol = protocol
        self._is_paused, self._is_closed = False, is_closed

    def _on_ready(self) -> None:
        """The protocol may read again."""

    def _on_abort(self) -> None:
        """The connection has ended."""

    def pause_reading(self) -> None:
        self._is_paused = True

    def resume_reading(self) -> None:
        self._is_paused = False
        self._on_ready()

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self.writelines((data,))

    def writelines(self, list_of_data: Iterable[bytes | bytearray | memoryview]) -> None:
        """Nobody reads it."""

    def get_write_buffer_size(self) -> int:
        return 0

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """A client that can fall behind goes by `WRITE_HIGH_WATER_BYTES`, as every socket does."""

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol

    def is_closing(self) -> bool:
        return self._is_closed

    def abort(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._on_abort()
            asyncio.get_running_loop().call_soon(self._protocol.connection_lost, None)

    close = write_eof = abort


LOST_SOCKET: Final = NullTransport(asyncio.Protocol(), {}, is_closed=True)
"""In place of a socket that is lost. A call to that one might raise."""
