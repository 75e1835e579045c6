"""The table of the kinds of queues."""

from typing import Any

from node.broker.queue_arguments import Settings
from node.broker.queues.fifo.kind import FifoKind
from node.broker.queues.kind import Kind
from node.broker.queues.ordering.kind import KeyedKind
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams.kind import StreamKind


def kind_for(settings: Settings) -> Kind[Queue, Any]:
    """For a new queue. A stream stays one; `ordering.kind.rekey` changes between the other two."""
    if settings.is_stream:
        return StreamKind()
    return KeyedKind() if settings.order_by else FifoKind()
