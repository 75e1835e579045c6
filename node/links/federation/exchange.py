"""The link of a federated exchange.

At its upstream it keeps:

    the upstream exchange -> copies of the bindings -> an internal exchange -> a durable queue, the buffer

AMQP cannot list bindings, so a new connection does not know which copies are outdated. It replaces the internal
exchange, while a spare one stands in. One of the two is complete at each step, so no message is missed, and nothing
has to be remembered between connections or owners.

Two connections may act at once: those of two owners, or a new one and the last bytes of a lost one. If each deleted
one exchange, none would be left. So a replacement needs a lock, an exclusive queue, which outlasts all requests of its
connection. A connection without the lock only fills both exchanges, and tries again later.

An upstream that is low on memory ends a connection that declares anything new. The buffer may be what fills it, so the
next connection only consumes, and leaves the bindings as they are until it renews them.
"""

from collections.abc import Generator
from dataclasses import replace
from functools import partial
from typing import Any, Final

from node.broker.exchanges.federation_upstream import (
    DOWNSTREAM_ARGUMENTS,
    MAX_HOPS_ARGUMENT,
    FederationUpstream,
    Site,
)
from node.broker.metadata.records import ExchangeRecord
from node.limits import NAME_BYTES_MAX
from node.links.amqp.client import AmqpClient, ChannelError, Script
from node.links.amqp.declarations import RESOURCE_LOCKED, declare_missing
from node.links.amqp.destination import AmqpDestination, DestinationOptions
from node.links.amqp.source import IDLE_POLL_MS, AmqpSource, SourceOptions
from node.links.federation import headers
from node.links.federation.bindings import BindingCopies
from node.links.federation.federated import INTERNAL_ARGUMENTS, FederatedResource
from node.links.interfaces import State, Status, StopReason
from node.links.link import Link, LinkOptions
from node.links.spec import LinkStart
from node.links.stall import StallRecord
from node.message.field_types import Long, Table
from node.protocols.amqp091.wire.methods import (
    ExchangeDeclare,
    ExchangeDelete,
    Method,
    QueueBind,
    QueueDeclare,
    QueueDelete,
)

RENEW_MS: Final = IDLE_POLL_MS
"""Nothing tells a link that its exchanges or bindings upstream are gone, so it checks them this often."""
PRECONDITION_FAILED: Final = 406
_MAIN_SUFFIX, _SPARE_SUFFIX, _LOCK_SUFFIX = " A", " B", " L"


def buffer_queue_name(federated: FederatedResource) -> str:
    """RabbitMQ's form. The cluster's name is not in it: that can change, and two downstreams can share it."""
    suffix = f" {federated.key:016x}"
    text = f"federation: {federated.upstream_name} -> warren:{federated.vhost}:{federated.name}"
    room = NAME_BYTES_MAX - len(suffix) - len(_MAIN_SUFFIX)
    return " ".join(text.splitlines()).encode(errors="replace")[:room].decode(errors="ignore") + suffix


class ExchangeLink:
    """A `RunningLink`. `is_drain`: see `LinkSpec`."""

    def __init__(self, federated: FederatedResource, start: LinkStart, *, is_drain: bool = False) -> None:
        context, upstream = start.context, federated.upstream
        self._federated = federated
        self._is_drain = is_drain
        self._metadata = start.node.metadata
        self._now_ms, self._random_bytes = context.now_ms, context.random_bytes
        self._site = federated.own_site(start)
        self._announced_site = federated.announced_site(start)
        self._buffer_queue = buffer_queue_name(federated)
        self._hop: Table = {}
        self._client: AmqpClient | None = None  # the latest
        self._main_bindings: BindingCopies | None = None  # None: that connection has not copied the bindings
        self._renewed_ms = 0
        self._has_replaced_exchange = False
        self._stop_reason: StopReason | None = None
        self._upstream_has_plugin = True
        self._warning, self._warning_ms = "", 0
        source = SourceOptions(
            upstream.sources,
            self._buffer_queue,
            setup=self._set_up,
            cleanup=self._clean_up,
            prefetch=upstream.prefetch,
            consumer_tag=federated.consumer_tag,
            counts_delayed=is_drain,
        )
        # A message is a copy, and its binding may be gone by now.
        destination = DestinationOptions([upstream.destination], federated.name, is_mandatory=False)
        self._link = Link(
            context,
            partial(AmqpSource, context, source),
            partial(AmqpDestination, context, destination),
            LinkOptions(
                rewrite=lambda message: headers.rewrite_for_exchange(
                    message, upstream, self._hop, self._site, federated.name
                ),
                reconnect_ms=upstream.reconnect_ms,
                ends_when_empty=is_drain,
                stalls=StallRecord(start),
            ),
        )

    def tick(self) -> None:
        if self._client is not None and self._stop_reason is None:
            self._maintain(self._client, self._main_bindings)
        if self._is_drain and self._stop_reason is None and self._own_exchange() is None:
            self._stop_reason = StopReason.DELETED  # the messages have nowhere to go
            self._link.end_early()
        self._link.tick()

    def stop(self, reason: StopReason) -> None:
        self._stop_reason = reason
        self._link.stop(reason)

    def abort(self) -> None:
        self._link.abort()

    def status(self) -> Status:
        status = self._link.status()
        if self._warning and self._warning_ms >= status.last_error_ms:
            status = replace(status, last_error=self._warning, last_error_ms=self._warning_ms)
        if status.state is State.RUNNING and self._main_bindings and (refused := self._main_bindings.refused):
            reason = f"source: {next(iter(refused.values()))}"
            return replace(
                status, state=State.BLOCKED, reason=reason, last_error=reason, last_error_ms=self._renewed_ms
            )
        return status

    def _own_exchange(self) -> ExchangeRecord | None:
        return self._metadata.topology.exchange(self._federated.vhost, self._federated.name)

    def _maintain(self, client: AmqpClient, copies: BindingCopies | None) -> None:
        if client.is_closed or client.is_busy:
            return
        if self._now_ms() >= self._renewed_ms + RENEW_MS:
            self._renewed_ms = self._now_ms()
            client.run(self._declare_all(client) if copies is None else self._renew(client, copies))
        elif copies is not None and copies.is_stale:
            client.run(copies.update())
        elif copies is not None and copies.is_renewing:
            client.run(copies.renew_some())

    # -- scripts

    def _set_up(self, client: AmqpClient) -> Script:
        if self._stop_reason is not None:
            return
        site = self._federated.upstream_site(client, self._site)
        self._hop = {"uri": str(client.uri), "exchange": self._federated.upstream_name, **site.as_hop()}
        earlier, self._client, self._main_bindings = self._client, client, None
        if earlier is not None and earlier.lacked_resources:
            self._renewed_ms, self._upstream_has_plugin = self._now_ms(), True
            self._warn("new bindings are not copied until the upstream has memory for them")
            yield from self._declare_buffer()
        else:
            yield from self._declare_all(client)

    def _declare_all(self, client: AmqpClient) -> Script:
        if self._is_drain:
            yield from self._unbind_buffer()
            return
        yield from self._declare_exchange()
        yield from self._declare_buffer()
        yield from self._copy_bindings(client, has_lock=(yield from self._try_lock()))

    def _unbind_buffer(self) -> Script:
        """A link that takes the buffer over meanwhile lacks the lock and fills both exchanges, so one stays."""
        self._renewed_ms = self._now_ms()
        yield from self._declare_buffer()
        if (yield from self._try_lock()):
            for suffix in (_MAIN_SUFFIX, _SPARE_SUFFIX):
                if self._stop_reason is None:
                    yield ExchangeDelete(exchange=self._buffer_queue + suffix)
            yield QueueDelete(queue=self._buffer_queue + _LOCK_SUFFIX)

    def _try_lock(self) -> Generator[Method, Any, bool]:
        try:
            yield QueueDeclare(
                queue=self._buffer_queue + _LOCK_SUFFIX, exclusive=True, arguments=INTERNAL_ARGUMENTS
            )
        except ChannelError as error:
            if error.code != RESOURCE_LOCKED:
                self._warn(
                    f"outdated bindings stay until the link may declare one more queue: {str(error)!r}"
                )
            return False
        return True

    def _copy_bindings(self, client: AmqpClient, *, has_lock: bool) -> Script:
        """Only an exchange that begins empty gets copies with a nonce: in any other they would pile up."""
        site = self._federated.upstream_site(client, self._site)
        nonce = self._random_bytes(8).hex() if has_lock else ""
        spare, main = (
            self._new_binding_copies(_SPARE_SUFFIX, site, ""),
            self._new_binding_copies(_MAIN_SUFFIX, site, nonce),
        )
        for new, old in ((spare, main), (main, spare)):
            yield from self._declare_internal_exchange(new.target)
            yield QueueBind(queue=self._buffer_queue, exchange=new.target)
            yield from new.update()
            if has_lock:
                yield ExchangeDelete(exchange=old.target)
        if has_lock:
            yield QueueDelete(queue=self._buffer_queue + _LOCK_SUFFIX)
        self._has_replaced_exchange = has_lock
        self._main_bindings, self._renewed_ms, self._upstream_has_plugin = main, self._now_ms(), True

    def _new_binding_copies(self, suffix: str, site: Site, nonce: str) -> BindingCopies:
        return BindingCopies(
            self._metadata,
            self._federated,
            self._buffer_queue + suffix,
            own=self._announced_site,
            upstream=site,
            nonce=nonce,
        )

    def _declare_exchange(self) -> Script:
        name = self._federated.upstream_name
        own = self._own_exchange()
        declare = None
        if own is not None:
            declare = ExchangeDeclare(
                0,
                name,
                own.type,
                durable=own.durable,
                auto_delete=own.auto_delete,
                arguments=dict(own.arguments),
            )
        yield from declare_missing(ExchangeDeclare(exchange=name, passive=True), declare)

    def _declare_buffer(self) -> Script:
        """A buffer with other arguments may have messages, so it is kept."""
        arguments = {**self._federated.upstream.buffer_arguments, **INTERNAL_ARGUMENTS}
        try:
            yield QueueDeclare(queue=self._buffer_queue, durable=True, arguments=arguments)
        except ChannelError as error:
            if error.code != PRECONDITION_FAILED or "inequivalent" not in str(error):
                raise
            self._warn(
                f"queue {self._buffer_queue!r} keeps its former expires, message-ttl and queue-type: "
                "delete it there to apply the new ones"
            )

    def _warn(self, text: str) -> None:
        self._warning, self._warning_ms = f"source: {text}", self._now_ms()

    def _declare_internal_exchange(self, name: str) -> Script:
        """A RabbitMQ without its federation plugin gets a fanout. Some releases close the connection to say so."""
        fanout = ExchangeDeclare(
            0, name, "fanout", durable=True, auto_delete=True, internal=True, arguments=INTERNAL_ARGUMENTS
        )
        arguments: Table = {
            MAX_HOPS_ARGUMENT: Long(self._federated.upstream.hops_max),
            **dict(zip(DOWNSTREAM_ARGUMENTS, self._announced_site, strict=True)),
            **INTERNAL_ARGUMENTS,
        }
        has_type, self._upstream_has_plugin = self._upstream_has_plugin, False
        filtering = replace(fanout, type=FederationUpstream.name, arguments=arguments)
        for declare in (filtering, fanout) if has_type else (fanout,):
            try:
                yield declare
                break
            except ChannelError as error:  # if both fail, a spare with other settings is left, which will do
                if error.code != PRECONDITION_FAILED:
                    self._upstream_has_plugin = has_type
                    raise
        self._upstream_has_plugin = has_type

    def _renew(self, client: AmqpClient, copies: BindingCopies) -> Script:
        if not self._has_replaced_exchange and (yield from self._try_lock()):
            yield from self._copy_bindings(client, has_lock=True)
        else:
            yield QueueBind(queue=self._buffer_queue, exchange=copies.target)
            copies.begin_renewal()
            yield from copies.renew_some()

    def _clean_up(self, _client: AmqpClient) -> Script:
        """The exchanges that are bound to the buffer end with it.

        These requests may come late, when the link exists again. It notices the end of its buffer, but not that of
        an exchange.
        """
        if self._federated.upstream.cleans_up:
            yield QueueDelete(queue=self._buffer_queue)
            yield ExchangeDelete(exchange=self._buffer_queue + _MAIN_SUFFIX, if_unused=True)
            yield ExchangeDelete(exchange=self._buffer_queue + _SPARE_SUFFIX, if_unused=True)
