"""What operators see of a stream's readers."""

from typing import NamedTuple

from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams.stream import Stream


class AttachedReader(NamedTuple):
    """`offset`: of the first message that it, or any reader of its name, has not settled."""

    key: ConsumerKey
    name: bytes
    is_standby: bool
    offset: int


def attached_readers(queue: Queue, stream: Stream) -> list[AttachedReader]:
    """A group is where its active member reads, whatever its clients have stored."""
    attached = [each for each in queue.consumers.by_key.values() if each.attached]
    in_groups = {each.name: _cursor(each) for each in attached if each.member and not each.is_standby}
    readers = []
    for reader in attached:
        stored = stream.offsets.get(reader.name)
        offset = in_groups.get(reader.name, stored.offset if stored is not None else _cursor(reader))
        readers.append(AttachedReader(reader.key, reader.name, reader.is_standby, offset))
    return readers


def _cursor(reader: Consumer) -> int:
    return (reader.first_unacked_id(1) or reader.next_id) - 1
