"""Executes, one after the other, the requests that belong to no publisher or subscription."""

from collections.abc import Callable
from typing import Any, assert_never

from node.config.addresses import Address
from node.errors import AmqpError, InternalError
from node.message.channel_events import ChannelEvent, Request
from node.message.nesting import estimate_memory_bytes
from node.protocols.stream.session import streams, super_streams
from node.protocols.stream.session.channel import StreamChannel, log_refusal
from node.protocols.stream.wire import requests
from node.protocols.stream.wire.codes import code_of
from node.session.channels.channel import ClientChannel
from node.session.clients.client import ClientSession
from node.session.flow_control.accounting import EVENT_BYTES
from node.session.pending_requests import Script, Signal


class RequestBarrier:
    """A place among the requests. `is_passed`: all before it are executed."""

    __slots__ = ("is_passed", "passed")

    def __init__(self) -> None:
        self.is_passed, self.passed = False, Signal()

    def await_passed(self, channel: ClientChannel) -> Script:
        if not self.is_passed:
            yield from channel.wait(self.passed)


ExecutableRequest = requests.StoreOffset | requests.Metadata | requests.Query


class _NullChannelHandle:
    """The `ChannelHandle` of a channel that has no frames of its own."""

    __slots__ = ("session",)

    number = 0

    def __init__(self) -> None:
        self.session: Any = None

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None: ...

    def fail(self, error: AmqpError) -> None: ...

    def finish(self) -> None: ...


class RequestChannel(StreamChannel):
    """A refusal is an answer here, so it ends only with its connection. `address` is the one broker of Metadata."""

    __slots__ = ("_advertised_address",)

    def __init__(
        self, session: ClientSession, address: Address, on_end: Callable[[ClientChannel], None]
    ) -> None:
        super().__init__(session, _NullChannelHandle(), RequestChannel._begin, on_end)
        self._advertised_address = address

    def add(self, request: ExecutableRequest | RequestBarrier) -> None:
        self.handle(Request(self.wire, request))

    def add_barrier(self) -> RequestBarrier:
        """For another channel, which must wait for the requests that have come so far."""
        self.add(passage := RequestBarrier())
        return passage

    def _begin(self, request: ExecutableRequest | RequestBarrier) -> None:
        if isinstance(request, RequestBarrier):
            request.is_passed = True
            request.passed.fire()
        else:
            self.run(self._execute(request))

    def _execute(self, request: ExecutableRequest) -> Script:
        try:
            if isinstance(request, requests.StoreOffset):
                yield from streams.store_offset(self, request)
            elif isinstance(request, requests.Metadata):
                codes = yield from streams.metadata_codes(self, request.streams)
                if not self.is_silenced:
                    self.core.answer_metadata(request, *self._advertised_address, codes)
                    self.session.handle(self.core.take_events())
            else:
                self._answer(request, *(yield from _script_of(self, request)))
        except InternalError:
            raise
        except AmqpError as error:
            if isinstance(request, requests.StoreOffset):
                error.drop_traceback()
                self.session.log(f"the offset of '{request.reference}' is not stored: {error.text}")
            else:
                self._answer(request, code_of(log_refusal(self.session, error)))
        self.session.touch()

    def _answer(self, request: Any, *answer: Any) -> None:
        if not self.is_silenced:
            self.core.answer(request, *answer)

    def _waiting_bytes(self, event: ChannelEvent) -> int:
        has_fields = isinstance(event, Request) and isinstance(event.method, tuple)
        return EVENT_BYTES + (estimate_memory_bytes(list(event.method)) if has_fields else 0)  # type: ignore[union-attr]


def _script_of(channel: ClientChannel, request: requests.Query) -> streams.Answer:
    match request:
        case requests.Create():
            return channel.session.once(channel, "create", streams.create(channel, request))
        case requests.Delete():
            return streams.delete(channel, request)
        case requests.StreamStats():
            return streams.stats(channel, request)
        case requests.QueryPublisherSequence():
            return streams.query_sequence(channel, request)
        case requests.QueryOffset():
            return streams.query_offset(channel, request)
        case requests.ResolveOffsetSpec():
            return streams.resolve(channel, request)
        case requests.CreateSuperStream():
            return super_streams.create(channel, request)
        case requests.DeleteSuperStream():
            return super_streams.delete(channel, request)
        case requests.Partitions():
            return super_streams.partitions(channel, request)
        case requests.Route():
            return super_streams.route(channel, request)
        case _:
            assert_never(request)
