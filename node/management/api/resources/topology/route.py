"""Asks the router of the node where a publish would go, without publishing."""

from cluster.roster import node_name_of
from cluster.types import transient_owner_of
from node.broker.exchanges.routable import RANDOM_BYTES, DecodedMessage
from node.broker.metadata.records import QueueRecord, RouteTrace
from node.errors import AccessRefused
from node.management.api import errors
from node.management.api.parsing.models import check_unicode
from node.management.api.request import ApiRequest
from node.management.api.resources.topology.exchanges import exchange_name
from node.message.field_types import TABLE_DEPTH_MAX, encode_shortstr
from node.message.nesting import is_deeper
from node.message.properties import BasicProperties, decode_header, encode_header
from node.session.publishing.directives import cc_routing_keys
from node.session.publishing.uncached import check_publishable

BINDINGS_MAX = 500
"""Bindings and queues in one response."""


class Route:
    """That of a message to the exchange of the path. If there is no such exchange, it leads nowhere.

    Attributes:
        queues: all that it reaches, by uid.
        subscribers: those of them that it reaches by a topic filter.
        mqtt_nodes: the nodes whose clean sessions get it.
        is_random: the next message may go elsewhere.

    Raises:
        ApiError: 400, the exchange is internal.
        ValueError: a property does not fit its field.
        PreconditionFailed: 406, a header has a value that it must not have.
    """

    def __init__(self, request: ApiRequest, routing_key: str, properties: BasicProperties) -> None:
        view, topology = request.view, request.metadata.topology
        self._topology, self._vhost, self._exchange = topology, request.vhost, exchange_name(request)
        _refuse_internal(request)
        properties = _as_received(routing_key, properties)
        self._keys = (routing_key, *cc_routing_keys(properties.headers or {}))
        # The same draw each time, so that `trace` takes the way that the router has taken.
        draw = view.random_bytes(RANDOM_BYTES)
        self._message = DecodedMessage(properties, lambda _size: draw)
        bound, uids, inboxes = view.receivers(self._vhost, self._exchange, self._keys, self._message)
        self.subscribers = list(filter(None, map(topology.queue_by_uid, sorted(uids))))
        by_uid = {queue.uid: queue for queue in (*bound, *self.subscribers)}
        self.queues: list[QueueRecord] = [by_uid[uid] for uid in sorted(by_uid)]
        members = [view.names.get(transient_owner_of(group)) for group, _ in inboxes]
        self.mqtt_nodes = sorted({node_name_of(name) for name in members if name is not None})
        self.is_random = self._message.is_route_random

    def trace(self) -> RouteTrace:
        """The bindings on its way. Call this before the metadata can change."""
        trace = self._topology.trace(
            self._vhost, self._exchange, self._keys, self._message, bindings_max=BINDINGS_MAX
        )
        assert trace is not None, "the caller has found the exchange"
        return trace


def _refuse_internal(request: ApiRequest) -> None:
    """With 400: as a 401, it would blame the caller's permissions."""
    vhost, name = request.vhost, exchange_name(request)
    if request.metadata.topology.exchange(vhost, name) is not None:
        try:
            check_publishable(request.principal_in(vhost), name)
        except AccessRefused as error:
            raise errors.bad_request(error.text) from None


def _as_received(routing_key: str, properties: BasicProperties) -> BasicProperties:
    """After a round trip through the wire format, which for example gives each number its AMQP type."""
    check_unicode("routing_key", routing_key)
    encode_shortstr(routing_key)
    if is_deeper(properties.headers, TABLE_DEPTH_MAX):
        raise ValueError(f"headers are nested deeper than {TABLE_DEPTH_MAX}")
    return decode_header(encode_header(0, properties))[1]
