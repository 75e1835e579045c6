"""What operators see of a stream's readers."""

from typing import NamedTuple

from node.broker.queues.state.consumer import ConsumerKey
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams.stream import Stream


class AttachedReader(NamedTuple):
    """`offset`: of the first message that it, or any reader of its name, has not settled."""

    key: ConsumerKey
    name: bytes
    is_standby: bool
    offset: int


def attached_readers(queue: Queue, stream: Stream) -> list[AttachedReader]:
    readers = []
    for reader in queue.consumers.by_key.values():
        if reader.attached:
            stored = stream.offsets.get(reader.name)
            offset = stored.offset if stored is not None else (reader.first_held(1) or reader.next_id) - 1
            readers.append(AttachedReader(reader.key, reader.name, reader.is_standby, offset))
    return readers
