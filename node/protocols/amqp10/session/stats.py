"""The stats of AMQP sessions and their links: JSON values with RabbitMQ's field names."""

from contextlib import suppress
from typing import Any

from node.errors import AmqpError
from node.limits import AMQP10_WINDOW_FRAMES
from node.message.field_types import shown
from node.protocols.amqp10.connection.incoming import IncomingLink
from node.protocols.amqp10.connection.link import Link
from node.protocols.amqp10.connection.outgoing import OutgoingLink
from node.protocols.amqp10.connection.serial import MASK
from node.protocols.amqp10.connection.session import Session
from node.protocols.amqp10.session.arguments import to_table
from node.protocols.amqp10.session.coordinator import CoordinatingLink
from node.protocols.amqp10.session.publishing import PublishingLink
from node.protocols.amqp10.wire.types import Described
from node.session.clients.client import Row

_SETTLE_MODES = ("unsettled", "settled", "mixed")


def session_row(session: Session) -> Row:
    windows = session.windows
    links = [link for _, link in sorted(session.links.items()) if link.session is not None]
    coordinators = [link.session for link in links if isinstance(link.session, CoordinatingLink)]
    declared = [work for link in coordinators for work in link.declared]
    return {
        "channel_number": windows.channel,
        "handle_max": session.handle_max,
        "next_incoming_id": windows.next_incoming_id & MASK,
        "incoming_window": AMQP10_WINDOW_FRAMES,
        "next_outgoing_id": windows.next_outgoing_id & MASK,
        "remote_incoming_window": windows.room,
        "remote_outgoing_window": windows.remote_outgoing_window,
        "outgoing_unsettled_deliveries": sum(
            link.unsettled_count for link in session.links.values() if isinstance(link, OutgoingLink)
        ),
        "transactional": bool(coordinators),
        "messages_uncommitted": sum(work.message_count for work in declared),
        "acks_uncommitted": sum(work.ack_count + work.txn.provisional_count for work in declared),
        "incoming_links": [_incoming_row(link) for link in links if isinstance(link, IncomingLink)],
        "outgoing_links": [_outgoing_row(link) for link in links if isinstance(link, OutgoingLink)],
    }


def _incoming_row(link: IncomingLink) -> Row:
    return _link_row(link) | {
        "snd_settle_mode": _SETTLE_MODES[link.attach.snd_settle_mode],
        "target_address": link.session.address,
        "coordinator": isinstance(link.session, CoordinatingLink),
        "max_message_size": link.windows.shared.message_bytes_max,
        "unconfirmed_messages": link.session.unconfirmed if isinstance(link.session, PublishingLink) else 0,
    }


def _outgoing_row(link: OutgoingLink) -> Row:
    filters = (link.attach.source.filter if link.attach.source else None) or {}
    return _link_row(link) | {
        "source_address": link.session.address,
        "queue_name": link.session.queue,
        "send_settled": link.is_presettled,
        "max_message_size": link.attach.max_message_size or "unlimited",
        "filter": [
            {"name": _to_json(name), "descriptor": _to_json(each.descriptor), "value": _to_json(each.value)}
            for name, each in filters.items()
            if isinstance(each, Described)
        ],
    }


def _link_row(link: Link) -> Row:
    return {
        "handle": link.handle,
        "link_name": link.attach.name,
        "delivery_count": link.delivery_count & MASK,
        "credit": link.credit,
    }


def _to_json(value: Any) -> Any:
    """None if JSON has no form for it."""
    with suppress(AmqpError):
        return shown(to_table({"value": value})["value"])
    return None
