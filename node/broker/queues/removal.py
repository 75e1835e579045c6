"""How many messages a deletion or a purge takes from a queue."""

import struct
from typing import Final, NamedTuple

from node.broker.queues.state.queue import Queue
from node.broker.version import Behaviour

_REMOVAL_STRUCT: Final = struct.Struct(">QQ")


class Removal(NamedTuple):
    """Clients are told the `ready` messages, as by RabbitMQ. Operators and the audit trail are told the `total`."""

    ready: int = 0
    total: int = 0

    def as_reply(self, version: int) -> int | bytes:
        """Only the ready messages, if there are no others or not all nodes could read more."""
        if self.total == self.ready or version < Behaviour.RELEASE_1_3:
            return self.ready
        return _REMOVAL_STRUCT.pack(*self)

    @classmethod
    def of(cls, reply: int | bytes) -> Removal:
        """Read what `as_reply` has made."""
        return cls(reply, reply) if isinstance(reply, int) else cls(*_REMOVAL_STRUCT.unpack(reply))


def total_count(queue: Queue) -> int:
    """Its ready, unacked and delayed messages, and those that it has yet to send to other queues."""
    return sum(queue.kind.counts(queue)) + queue.delayed.count + queue.outbox.message_count
