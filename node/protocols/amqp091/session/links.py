"""The server's side of wire/link_methods.py: what another Warren's link, or one of this node, asks of a channel."""

from node.broker.queues.commands.links import release_link, sequence_of
from node.errors import AccessRefused, PreconditionFailed
from node.protocols.amqp091.session.channel import AmqpChannel
from node.protocols.amqp091.wire.link_methods import (
    INCARNATIONS_ARGUMENT,
    LINK_ARGUMENT,
    SUBSCRIBERS_QUEUE,
    LinkDeadLetters,
    LinkIncarnations,
    LinkPublishes,
    LinkRelease,
    LinkUnroutable,
)
from node.protocols.amqp091.wire.methods import BasicConsume
from node.session.access.access_control import has_tag, require_access
from node.session.delivery.stream_reader import StreamReader
from node.session.interfaces import LINK
from node.session.pending_requests import Script
from node.session.publishing.numbering import NUMBER_MAX, Numbering
from node.session.topology.lookup import find_queue

CONSUME_ARGUMENTS = (LINK_ARGUMENT, INCARNATIONS_ARGUMENT)


def link_key_of(method: BasicConsume) -> int:
    """The key of the link that consumes; 0: none. Raises 406."""
    link = method.arguments.get(LINK_ARGUMENT, 0)
    if not isinstance(link, int) or link < 0 or (link and (method.no_ack or method.exclusive)):
        raise PreconditionFailed(
            f"invalid arg '{LINK_ARGUMENT}': a positive integer, for a consumer with acks"
        )
    return link


def send_incarnations(channel: AmqpChannel, tag: str) -> None:
    """Tell a new reader of a stream what it has asked for by `INCARNATIONS_ARGUMENT`."""
    reader = channel.consumers.get(tag)
    if isinstance(reader, StreamReader) and channel.holders[reader.id].options.is_pinned:
        channel.send(LinkIncarnations(reader.incarnations, known=True))


def number_publishes(channel: AmqpChannel, method: LinkPublishes) -> None:
    session = channel.session
    if channel.wire.confirms is None or not method.low <= method.first <= NUMBER_MAX:
        raise PreconditionFailed(f"numbered messages need confirms, and low <= first <= {NUMBER_MAX}")
    # Such a message may name any exchange, key and user.
    if method.queue and not (has_tag(session, "impersonator") or has_tag(session, "administrator")):
        raise AccessRefused(f"to store messages verbatim, user '{session.user}' needs the tag impersonator")
    numbering = Numbering(
        sequence_of(method.sequence),
        method.first,
        method.low,
        method.queue,
        lambda tag: channel.send(LinkUnroutable(tag)),
        is_for_subscribers=method.queue == SUBSCRIBERS_QUEUE,
    )
    if isinstance(channel.numbering, Numbering):
        numbering.follow(channel.numbering)
    channel.numbering = numbering
    session.keeps_original = True  # type: ignore[misc]  # AmqpSession has the slot


def mark_dead_letters(channel: AmqpChannel, _method: LinkDeadLetters) -> None:
    """A redrive will follow their x-death."""
    session = channel.session
    if session.kind is not LINK or not isinstance(channel.numbering, Numbering):
        raise AccessRefused("only a link of this cluster may publish dead letters")
    channel.numbering.are_dead_letters = True


def release(channel: AmqpChannel, method: LinkRelease) -> Script:
    """It has no answer, but channel.close-ok follows its effect."""
    session = channel.session
    yield from require_access(channel, "read", "queue", method.queue)
    record = yield from find_queue(channel, method.queue)
    channel.join(record.group)
    session.context.consumers.submit_settlements(record.group)
    session.node.submit(record.group, release_link(record.uid, method.link))
