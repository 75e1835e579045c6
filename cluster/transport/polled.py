"""gRPC calls whose completions wake nobody: the caller polls for them (ADR 62).

With `grpc.aio`, a completed write wakes gRPC's poller thread, which wakes the event loop, although the write has mostly
ended before the function that began it returns. Here each call has a completion queue of its own, on which no thread
waits. Only a coroutine that finds its operation incomplete polls on a timer.

This is an optimisation, and the only module that uses the private API of grpcio, the one below its blocking calls.
It reads no socket: the poller thread of `grpc.aio` does that for the whole process, so a channel or server of
`grpc.aio` must be open, too.

To support a newer grpcio, add it to `TESTED_RELEASES` and run tests/cluster/transport/, which tests both ways to write.
To lock it, also change the extra `dev` in pyproject.toml, and compare the wake-ups.
"""

import asyncio
import importlib
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import grpc
from google.protobuf.message import DecodeError

TESTED_RELEASES = ("1.85.5", "1.86.1")
"""Of grpcio: those with which tests/cluster/transport/ has passed through this module. Any other uses `grpc.aio`."""
IS_GRPCIO_SUPPORTED = grpc.__version__ in TESTED_RELEASES

_cygrpc: Any = importlib.import_module("grpc._cython.cygrpc") if IS_GRPCIO_SUPPORTED else None

POLL_S_MIN, POLL_S_MAX = 0.001, 0.05
"""Between two polls lies a quarter of the time waited so far, within these bounds."""

_STATUS_CODES = {code.value[0]: code for code in grpc.StatusCode}
_HEADERS_SENT_TAG, _HEADERS_TAG, _WRITE_TAG, _READ_TAG, _STATUS_TAG, _POLL_END_TAG = range(6)
"""Tags of operations. At most one of each kind is in flight."""

Headers = Sequence[tuple[str, str | bytes]]


class PolledCall[Reply]:
    """A bidirectional stream of bytes out and replies in. Its coroutines are those of `grpc.aio.StreamStreamCall`.

    Attributes:
        is_writing: as of the last poll, gRPC had not taken the last message.
        on_end: called once, by the poll that finds that the call has ended.
    """

    def __init__(self, channel: Any, method: str, parse: Callable[[bytes], Reply], metadata: Headers) -> None:
        self._parse = parse
        batches = (
            ((_cygrpc.SendInitialMetadataOperation(tuple(metadata), 0),), _HEADERS_SENT_TAG),
            ((_cygrpc.ReceiveInitialMetadataOperation(0),), _HEADERS_TAG),
            ((_cygrpc.ReceiveStatusOnClientOperation(0),), _STATUS_TAG),
        )
        self._call = channel.segregated_call(0, method.encode(), None, None, None, None, batches)
        self._in_flight = {tag for _, tag in batches}
        self._results: dict[int, Any] = {}
        self._loop = asyncio.get_running_loop()
        self.is_writing = False
        self.on_end: Callable[[ConnectionError], None] | None = None

    def is_writable(self) -> bool:
        """Whether gRPC has taken the last message."""
        if self.is_writing:
            self._poll()
        return not self.is_writing

    def begin_write(self, message: bytes) -> None:
        """Send a message from this thread. The call must be writable. Raises ConnectionError if it has ended.

        The completion is collected when the caller's turn is over, so that its disk and its clients do not wait.
        """
        if _STATUS_TAG in self._results:
            raise self._end_error()
        self._call.operate((_cygrpc.SendMessageOperation(message, 0),), _WRITE_TAG)
        self._in_flight.add(_WRITE_TAG)
        self.is_writing = True
        self._loop.call_soon(self.is_writable)

    async def writable(self) -> None:
        await self._await_result(_WRITE_TAG)

    async def wait_for_connection(self) -> None:
        await self._await_result(_HEADERS_SENT_TAG)

    async def write(self, message: bytes) -> None:
        self._begin(_cygrpc.SendMessageOperation(message, 0), _WRITE_TAG)
        await self.writable()

    async def done_writing(self) -> None:
        self._begin(_cygrpc.SendCloseFromClientOperation(0), _WRITE_TAG)
        await self.writable()

    async def read(self) -> Reply | None:
        """None: the stream has ended."""
        self._begin(_cygrpc.ReceiveMessageOperation(0), _READ_TAG)
        operation = await self._await_result(_READ_TAG)
        message = operation.message() if operation is not None else None
        try:
            return self._parse(message) if message is not None else None
        except DecodeError as error:
            raise ConnectionResetError("a reply that cannot be parsed") from error

    async def initial_metadata(self) -> grpc.aio.Metadata:
        return grpc.aio.Metadata(*(await self._await_result(_HEADERS_TAG)).initial_metadata() or ())

    async def trailing_metadata(self) -> grpc.aio.Metadata:
        return grpc.aio.Metadata(*(await self._await_result(_STATUS_TAG)).trailing_metadata() or ())

    async def code(self) -> grpc.StatusCode:
        return _STATUS_CODES.get((await self._await_result(_STATUS_TAG)).code(), grpc.StatusCode.UNKNOWN)

    async def details(self) -> str:
        return str((await self._await_result(_STATUS_TAG)).details() or "")

    def cancel(self) -> bool:
        """Returns whether all operations have ended. Only then has gRPC freed the call."""
        self._call.cancel(grpc.StatusCode.CANCELLED.value[0], "closed")
        self._poll()
        return not self._in_flight

    def _begin(self, operation: object, tag: int) -> None:
        self._results.pop(tag, None)
        if self._call.operate((operation,), tag):  # False: the call is over
            self._in_flight.add(tag)
        self.is_writing = _WRITE_TAG in self._in_flight

    def _poll(self) -> None:
        """Take all completions. `next_event` has no timeout, but an empty batch completes at once, and behind them."""
        if self._call.operate((), _POLL_END_TAG):
            while (event := self._call.next_event()).tag != _POLL_END_TAG:
                self._in_flight.remove(event.tag)
                if event.tag == _WRITE_TAG:  # its operation holds the message, and is not kept
                    self.is_writing = False
                else:
                    self._results[event.tag] = event.batch_operations[0]
            if _STATUS_TAG in self._results and self.on_end is not None:
                on_end, self.on_end = self.on_end, None
                on_end(self._end_error())

    def _end_error(self) -> ConnectionError:
        return ConnectionResetError(f"the stream has ended: {self._results[_STATUS_TAG].details()}")

    async def _await_result(self, tag: int) -> Any:
        waited_s = 0.0
        self._poll()
        while tag in self._in_flight:
            pause_s = min(max(waited_s / 4, POLL_S_MIN), POLL_S_MAX)
            waited_s += pause_s
            await asyncio.sleep(pause_s)
            self._poll()
        return self._results.get(tag)


class PolledChannel:
    """Makes polled calls on a channel of the blocking API, which it owns."""

    def __init__(self, channel: grpc.Channel) -> None:
        self._channel: Any = channel
        self._calls: list[PolledCall[Any]] = []

    def stream_stream[Reply](
        self, method: str, response_deserializer: Callable[[bytes], Reply]
    ) -> Callable[..., PolledCall[Reply]]:
        return partial(self._open, method, response_deserializer)

    def _open[Reply](
        self, method: str, parse: Callable[[bytes], Reply], metadata: Headers = ()
    ) -> PolledCall[Reply]:
        call = PolledCall(self._channel._channel, method, parse, metadata)
        self._calls.append(call)
        return call

    async def close(self) -> None:
        self._close()

    def _close(self) -> None:
        """Cancel all calls, and close when they have ended. A write to a frozen peer ends only with its connection."""
        self._calls = [call for call in self._calls if not call.cancel()]
        if self._calls:
            asyncio.get_running_loop().call_later(POLL_S_MAX, self._close)
        else:
            self._channel.close()
