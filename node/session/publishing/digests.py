"""Works out how queues know a publish with an x-dedup-id; see node/message/identity.py."""

from typing import Final

from node.broker.queues.commands.dedup_ids import pack_digests
from node.message.field_types import Table
from node.message.identity import content_of, is_copy
from node.message.legacy.former_ids import former_id, former_id_of_copy
from node.message.properties import AMQP10_ORIGINAL_HEADER
from node.message.records import raw_fields_of
from node.session.clients.client import ClientSession
from node.session.publishing.bundle import HeaderOptions

_new_tuple: Final = tuple.__new__  # makes a named tuple in a third of the time


def with_digests(
    session: ClientSession, options: HeaderOptions, headers: Table, record: bytes
) -> HeaderOptions:
    """Complete the options of a message that has an id. `record` and its `headers` are as they were published."""
    dedup_id, delay_ms, deliver_at_ms, _ = options
    address, header, body = raw_fields_of(record)
    unmapped = session.unmapped_fields(headers) if AMQP10_ORIGINAL_HEADER in headers else []
    content = content_of(dedup_id, address, header, headers, unmapped, body)
    if is_copy(headers):  # no queue knows it by its id alone, or a retry would be dropped
        former, bare_id = former_id_of_copy(address, header, unmapped, body), None
    else:
        former, bare_id = former_id(dedup_id, headers), dedup_id
    return _new_tuple(
        HeaderOptions, (dedup_id, delay_ms, deliver_at_ms, pack_digests(content, former, bare_id))
    )
