"""The table of the kinds of queues.

The kind is not stored: it follows from the queue's arguments. A new kind needs a behaviour version, and:
1. a folder with a subclass of `Kind`, and a line in `kind_for`;
2. the codecs and handlers of its own commands in that folder, listed in `HANDLERS`;
3. sections for its rows in checkpoint/layout.py;
4. its commands in the golden logs, and a scene in tests/multiplying/work_scenes.py.
"""

from typing import Any

from node.broker.queue_arguments import Settings
from node.broker.queues.fifo.kind import FifoKind
from node.broker.queues.kind import Kind
from node.broker.queues.ordering.kind import KeyedKind
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams.kind import StreamKind


def kind_for(settings: Settings) -> Kind[Queue, Any]:
    """For a new queue. A stream stays one; `ordering.kind.apply_ordering_change` changes between the other two."""
    if settings.is_stream:
        return StreamKind(settings.initial_offset)
    return KeyedKind(settings) if settings.has_keys_or_throttles else FifoKind()
