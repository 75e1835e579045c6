"""Executes, one after the other, the requests that belong to no publisher or subscription."""

from collections.abc import Callable
from typing import Any, Final

from node.config.addresses import Address
from node.errors import AmqpError, InternalError
from node.message.channel_events import ChannelEvent, Request
from node.message.nesting import decoded_bytes
from node.protocols.stream.session import streams, super_streams
from node.protocols.stream.session.channel import StreamChannel, reported
from node.protocols.stream.wire import requests
from node.protocols.stream.wire.codes import code_of
from node.session.channels.channel import ClientChannel
from node.session.clients.client import ClientSession
from node.session.flow_control.accounting import EVENT_BYTES
from node.session.pending_requests import Script, Signal

SCRIPTS: Final[dict[type, Callable[[ClientChannel, Any], streams.Answer]]] = {
    requests.Create: streams.create,
    requests.Delete: streams.delete,
    requests.StreamStats: streams.stats,
    requests.QueryPublisherSequence: streams.query_sequence,
    requests.QueryOffset: streams.query_offset,
    requests.ResolveOffsetSpec: streams.resolve,
    requests.CreateSuperStream: super_streams.create,
    requests.DeleteSuperStream: super_streams.delete,
    requests.Partitions: super_streams.partitions,
    requests.Route: super_streams.route,
}


class _Unseen:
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

    __slots__ = ("_address",)

    def __init__(
        self, session: ClientSession, address: Address, on_end: Callable[[ClientChannel], None]
    ) -> None:
        super().__init__(session, _Unseen(), RequestChannel._begin, on_end)
        self._address = address

    def add(self, request: object) -> None:
        self.handle(Request(self.wire, request))

    def await_earlier(self, other: ClientChannel) -> Script:
        """Let the script of another channel wait for the requests that have come so far."""
        if self.is_busy:
            done = Signal()
            self.add(done)
            yield from other.wait(done)

    def _begin(self, request: object) -> None:
        if isinstance(request, Signal):
            request.fire()
        else:
            self.run(self._execute(request))

    def _execute(self, request: Any) -> Script:
        try:
            if isinstance(request, requests.StoreOffset):
                yield from streams.store_offset(self, request)
            elif isinstance(request, requests.Metadata):
                codes = yield from streams.codes_of(self, request.streams)
                if not self.is_silenced:
                    self.core.answer_metadata(request, *self._address, codes)
                    self.session.handle(self.core.take_events())
            else:
                self._answer(request, *(yield from SCRIPTS[type(request)](self, request)))
        except InternalError:
            raise
        except AmqpError as error:
            if isinstance(request, requests.StoreOffset):
                error.drop_traceback()
                self.session.log(f"the offset of '{request.reference}' is not stored: {error.text}")
            else:
                self._answer(request, code_of(reported(self.session, error)))
        self.session.touch()

    def _answer(self, request: Any, *answer: Any) -> None:
        if not self.is_silenced:
            self.core.answer(request, *answer)

    def _waiting_bytes(self, event: ChannelEvent) -> int:
        has_fields = isinstance(event, Request) and isinstance(event.method, tuple)
        return EVENT_BYTES + (decoded_bytes(list(event.method)) if has_fields else 0)  # type: ignore[union-attr]
