"""The requests below /exchanges."""

from http import HTTPStatus
from typing import Any

from node.broker.exchanges.exchange_type import ExchangeType
from node.protocols.amqp10.session.addresses import invalid_field
from node.protocols.amqp10.session.management.bodies import HandlerScript, read_fields, read_name
from node.session.clients.sequencer import Sequencer
from node.session.topology import declare


def put(script: Sequencer[Any], body: Any, segment: str) -> HandlerScript:
    fields = read_fields(body, type="direct", durable=True, auto_delete=False, internal=False)
    kind = fields.pop("type")
    if kind not in ExchangeType.by_name:  # a bad request, and no conflict
        raise invalid_field(f"unknown exchange type '{kind}'")
    yield from declare.declare_exchange(script, read_name(segment), kind, **fields)
    return HTTPStatus.NO_CONTENT, None


def delete(script: Sequencer[Any], _body: Any, segment: str) -> HandlerScript:
    yield from declare.delete_exchange(script, read_name(segment), if_unused=False)
    return HTTPStatus.NO_CONTENT, None
