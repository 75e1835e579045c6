"""Declarations and bindings that change nothing. Many clients repeat theirs with each connection.

The local metadata answers them, if the lease proves that it is current and that all nodes know the entity. Whatever is
not found here goes to the metadata group, which also words every refusal.
"""

from node.broker.argument_tables import decode_table, encode_table
from node.broker.metadata.declare_checks import check_same_exchange, check_same_queue
from node.broker.metadata.records import RESERVED_PREFIX, ExchangeRecord, Owner, QueueRecord
from node.errors import AmqpError
from node.message.field_types import Table
from node.session.clients.client import ClientSession


def has_exchange(
    session: ClientSession,
    name: str,
    kind: str,
    arguments: Table,
    *,
    durable: bool,
    auto_delete: bool,
    internal: bool,
) -> bool:
    """An auto-delete exchange can end by a change that nobody is answered for, so the lease does not prove it."""
    record = session.node.metadata.topology.exchange(session.vhost, name)
    if (
        record is None or not record.uid
    ):  # a predeclared one has no uid by which to tell that all nodes have it
        return False
    if auto_delete or not session.node.lease_proves(record.uid):
        return False
    try:
        table = decode_table(encode_table(arguments))
        requested = ExchangeRecord(0, session.vhost, name, kind, durable, auto_delete, internal, table)
        check_same_exchange(record, requested)
    except AmqpError:
        return False
    return True


def find_equivalent_queue(
    session: ClientSession, name: str, arguments: Table, *, durable: bool, exclusive: bool, auto_delete: bool
) -> QueueRecord | None:
    """A deletion cancels consumers before the metadata has it. If they declare at once, that must come behind it."""
    node = session.node
    record = node.metadata.topology.queue(session.vhost, name)
    if record is None or name.startswith(RESERVED_PREFIX):
        return None
    if not (session.context.queue_creator.is_created(record) and node.lease_proves(record.uid)):
        return None
    try:
        check_same_queue(
            record,
            decode_table(encode_table(arguments)),
            durable=durable,
            auto_delete=auto_delete,
            owner=Owner(node.node_id, session.id) if exclusive else None,
            version=node.metadata.version,
        )
    except AmqpError:
        return None
    return record


def has_binding(session: ClientSession, source: str, key: tuple[bool, str, str, bytes]) -> bool:
    """`key` is as in `Topology.bindings_from`."""
    node = session.node
    binding = node.metadata.topology.bindings_from(session.vhost, source).get(key)
    if binding is None:
        return False
    record = binding.destination.record
    is_locked = isinstance(record, QueueRecord) and record.owner not in (None, (node.node_id, session.id))
    return not is_locked and node.lease_proves(binding.uid)
