"""The requests below /queues."""

from http import HTTPStatus
from typing import Any

from node.broker.argument_tables import EMPTY
from node.broker.effects import QueueState, Rejection
from node.broker.metadata.records import RESERVED_PREFIX, Owner, QueueRecord
from node.errors import AccessRefused
from node.protocols.amqp10.session.addresses import invalid_field
from node.protocols.amqp10.session.arguments import to_map
from node.protocols.amqp10.session.management.bodies import HandlerScript, read_fields, read_name
from node.protocols.amqp10.wire.types import Array, Uint, Ulong
from node.session.clients.client import ClientSession
from node.session.clients.sequencer import Sequencer
from node.session.topology import declare, direct_reply
from node.session.topology.lookup import rejection_error


def get(script: Sequencer[Any], _body: Any, segment: str) -> HandlerScript:
    name = read_name(segment)
    state = yield from declare.inspect_queue(script, name)
    return HTTPStatus.OK, _describe(script.session, _record(script.session, name), state)


def put(script: Sequencer[Any], body: Any, segment: str) -> HandlerScript:
    session, name = script.session, read_name(segment)
    fields = read_fields(body, durable=True, exclusive=False, auto_delete=False)
    if not name:
        raise invalid_field("a queue needs a name")
    if name.startswith(RESERVED_PREFIX):
        raise AccessRefused(f"the name '{name}' has the reserved prefix '{RESERVED_PREFIX}'")
    yield from script.barrier()
    before = session.node.metadata.topology.queue(session.vhost, name)
    _, state = yield from declare.declare_queue(script, name, **fields)
    record = _record(session, name)
    is_new = before is None or before.uid != record.uid
    return HTTPStatus.CREATED if is_new else HTTPStatus.OK, _describe(session, record, state)


def delete(script: Sequencer[Any], _body: Any, segment: str) -> HandlerScript:
    removal = yield from declare.delete_queue(script, read_name(segment), if_unused=False, if_empty=False)
    return HTTPStatus.OK, {"message_count": Ulong(removal.ready)}


def purge(script: Sequencer[Any], _body: Any, segment: str) -> HandlerScript:
    removal = yield from declare.purge_queue(script, read_name(segment))
    return HTTPStatus.OK, {"message_count": Ulong(removal.ready)}


def _record(session: ClientSession, name: str) -> QueueRecord:
    """A responder asks for an address of direct replies, which has no record, to learn whether its requester waits."""
    if target := direct_reply.target(session.node, name):
        group, uid = target
        return QueueRecord(
            uid, session.vhost, name, group, durable=False, auto_delete=True, table=EMPTY, owner=Owner(0, 0)
        )
    record = session.node.metadata.topology.queue(session.vhost, name)
    if record is None:
        raise rejection_error(session, Rejection.NO_QUEUE, name)
    return record


def _describe(session: ClientSession, record: QueueRecord, state: QueueState) -> dict[str, Any]:
    """Clients insist on the types of the counts and of `replicas`."""
    leader, replicas = session.node.placement_of(record.group)
    return {
        "name": record.name,
        "vhost": record.vhost,
        "durable": record.durable,
        "auto_delete": record.auto_delete,
        "exclusive": record.exclusive,
        "type": record.type,
        "arguments": to_map({**record.arguments, "x-queue-type": record.type}),
        "message_count": Ulong(state.ready),
        "consumer_count": Uint(state.consumers),
        "replicas": Array(str, replicas),
        **({"leader": leader} if leader is not None else {}),
    }
