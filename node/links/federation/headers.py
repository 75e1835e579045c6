"""How a message changes on a federation link."""

from itertools import takewhile
from typing import Any, Final

from node.broker.argument_tables import type_class
from node.broker.exchanges.federation_upstream import ORIGIN_HEADER, RECEIVED_FROM, Site, hops_in, may_forward
from node.links.ends import Message
from node.links.federation.upstreams import Upstream
from node.message.field_types import Long, LongstrBytes, Table
from node.message.identity import record_original_address, stamp_as_copy, stamp_dead_letter
from node.message.properties import BasicProperties, decode_header, encode_header

VISIT_COUNT_MAX: Final = 1 << 62


def rewrite_for_exchange(message: Message, upstream: Upstream, hop: Table, own: Site, exchange: str) -> bool:
    """For its way into the federated `exchange`. False: it has come too far, or has been here."""
    properties, headers = _decode(message, upstream)
    path = hops_in(headers)
    if ORIGIN_HEADER in headers:
        _add_origin_to_hop(path, headers.pop(ORIGIN_HEADER))
    if not may_forward(path, own, upstream.hops_max):
        return False
    stamp_dead_letter(headers)
    key = message.routing_key
    record_original_address(headers, original=(message.exchange, key), new=(exchange.encode(), key))
    headers[RECEIVED_FROM] = [{**hop, "redelivered": message.is_redelivered}, *path]
    message.header = encode_header(len(message.body), properties)
    return True


def rewrite_for_queue(message: Message, upstream: Upstream, hop: Table) -> bool:
    """Returns whether it has moved between queues before. Its path names each of them once, with a count."""
    properties, headers = _decode(message, upstream)
    path = [each for each in hops_in(headers) if isinstance(each, dict)]
    has_moved = any("queue" in each for each in path)
    if not has_moved:
        headers["x-original-exchange"] = LongstrBytes(message.exchange)
        headers["x-original-routing-key"] = LongstrBytes(message.routing_key)
    visits, others = 0, []
    for each in path:
        if any(each.get(key) != value for key, value in hop.items()):
            others.append(each)
        elif type_class(each.get("visit-count")) == "int":
            visits = max(visits, min(each["visit-count"], VISIT_COUNT_MAX))
    if has_moved:  # this queue may remember its id
        stamp_as_copy(headers, visits)
    visit: Table = {**hop, "redelivered": message.is_redelivered, "visit-count": Long(visits + 1)}
    headers[RECEIVED_FROM] = [visit, *others]
    message.header = encode_header(len(message.body), properties)
    return has_moved


def _add_origin_to_hop(path: list[Any], origin: object) -> None:
    """Of the hops that RabbitMQ has written since the message was in a Warren, the oldest names that Warren."""
    hops = [each for each in path if isinstance(each, dict) and "cluster-name" in each]
    if foreign := list(takewhile(lambda each: "cluster-id" not in each, hops)):
        foreign[-1][ORIGIN_HEADER] = origin


def _decode(message: Message, upstream: Upstream) -> tuple[BasicProperties, Table]:
    properties = decode_header(message.header)[1]
    if properties.headers is None:
        properties.headers = {}
    if not upstream.trusts_user_id:
        properties.user_id = None
    return properties, properties.headers
