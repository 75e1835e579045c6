"""Scripts by which an end prepares its broker."""

from collections.abc import Callable
from typing import Final

from node.links.amqp.client import AmqpClient, ChannelError, Script
from node.message.field_types import Table
from node.protocols.amqp091.wire.methods import Method, QueueDeclare

NOT_FOUND: Final = 404
ACCESS_REFUSED: Final = 403
RESOURCE_LOCKED: Final = 405

Setup = Callable[[AmqpClient], Script]
"""Runs on each new connection of an end. It may keep the client, to run more scripts until that `is_closed`."""


def declare_nothing(_client: AmqpClient) -> Script:
    yield from ()


def ensure_queue(name: str, arguments: Table) -> Script:
    """Declare a durable queue, unless there is one of that name, with whatever arguments."""
    declare = QueueDeclare(queue=name, durable=True, arguments=arguments)
    return declare_missing(QueueDeclare(queue=name, passive=True), declare)


def declare_missing(passive: Method, declare: Method | None) -> Script:
    """Without `declare`, a missing queue or exchange is an error."""
    try:
        yield passive
    except ChannelError as error:
        if error.code == NOT_FOUND and declare is not None:
            yield declare
        elif error.code != ACCESS_REFUSED:  # a user may use a queue without the permission to ask for it
            raise
