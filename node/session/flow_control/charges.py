"""What the things that clients make a node keep are charged (`memory_guard.py`), whatever the protocol.

The sizes are about twice what was measured, because a checkpoint or a peer message makes a copy for a while.
"""

from enum import IntEnum, auto
from typing import Any, Final, NamedTuple

from node.message.nesting import estimate_memory_bytes

COPIES: Final = 4
"""Of a name or a payload that is replicated: in the request, the log, the state and the checkpoint."""


class AlarmPolicy(IntEnum):
    """What becomes of a charge during a memory alarm."""

    ESSENTIAL = auto()  # consumers need it to empty their queues, so it has a reserve
    OPTIONAL = auto()  # it ends with its connection, and has a reserve of its own
    LASTING = auto()  # it outlasts its connection, and has a reserve that returns only when the alarm ends
    GROWTH = auto()  # it is refused
    ELASTIC = auto()  # it waits, and does so before the alarm would begin: see `MemoryGuard.spare`
    BACKGROUND = auto()  # the same, with an account of its own, so that it takes nothing from consumers
    PACED = auto()  # it waits when the room is used up, which is a little after the alarm has begun
    CREATION = auto()  # the same, with an account of its own, so that no busy fanout keeps it waiting


class Charge(NamedTuple):
    """Memory that a request takes for longer than it runs.

    Args:
        what: a noun for the text of a refusal.
        is_shared: other nodes keep it too.
    """

    what: str
    need: AlarmPolicy
    size_bytes: int
    is_shared: bool = True

    def plus(self, size_bytes: int) -> Charge:
        return Charge(self.what, self.need, self.size_bytes + size_bytes, self.is_shared)

    def with_arguments(self, table: Any) -> Charge:
        """For an entity with these arguments."""
        return self.plus(2 * estimate_memory_bytes(table)) if table else self

    def times(self, count: int, characters: int = 0) -> Charge:
        """For several entities, whose names and payloads have so many characters together."""
        return Charge(self.what, self.need, count * self.size_bytes + COPIES * characters, self.is_shared)


CONNECTION: Final = Charge("connection", AlarmPolicy.ESSENTIAL, 12 << 10, is_shared=False)
LOGIN: Final = Charge("login", AlarmPolicy.ESSENTIAL, 0, is_shared=False)
"""What the handshake brings: client properties, or a client id with a will."""
CHANNEL: Final = Charge("channel", AlarmPolicy.ESSENTIAL, 4 << 10, is_shared=False)
PUBLISHER: Final = Charge("publisher", AlarmPolicy.OPTIONAL, 6 << 10, is_shared=False)
"""Of the stream protocol."""
CONSUMER: Final = Charge("consumer", AlarmPolicy.ESSENTIAL, 4 << 10)
LINK_CONSUMER: Final = Charge("consumer of a link", AlarmPolicy.OPTIONAL, 2 << 10)
"""What stays of it when it leaves with unsettled messages, which the queue reserves for its link."""
GETTER: Final = Charge("getter", AlarmPolicy.ESSENTIAL, 6 << 10)
"""The first basic.get of a channel from a queue."""
SESSION: Final = Charge("session", AlarmPolicy.ESSENTIAL, 1 << 10)
FILTER: Final = Charge("filter", AlarmPolicy.OPTIONAL, 1 << 10)
ALIAS: Final = Charge("topic alias", AlarmPolicy.GROWTH, 1 << 10, is_shared=False)
WAITING_MESSAGE: Final = Charge("large message", AlarmPolicy.OPTIONAL, 384 << 10, is_shared=False)
"""One read of a socket, and a frame: the beginning of a message that waits for the input budget."""
UNCOMMITTED: Final = Charge("uncommitted run", AlarmPolicy.GROWTH, 512, is_shared=False)
"""Beside its bytes, which back-pressure counts."""
QUEUE: Final = Charge("queue", AlarmPolicy.GROWTH, 8 << 10)
EXCHANGE: Final = Charge("exchange", AlarmPolicy.GROWTH, 3 << 10)
BINDING: Final = Charge("binding", AlarmPolicy.GROWTH, 4 << 10)
TOPIC_WORD_BYTES: Final = 512
"""For each further word of a binding key, which a topic exchange keeps in a tree."""
PERSISTENT_SESSION: Final = Charge("kept session", AlarmPolicy.GROWTH, QUEUE.size_bytes)
PERSISTENT_FILTER: Final = Charge("filter of a kept session", AlarmPolicy.GROWTH, 3 << 10)
LARGE_SESSION: Final = Charge(
    "session with a large will or client id", AlarmPolicy.OPTIONAL, SESSION.size_bytes
)
"""It does not take from the reserve that consumers need."""
WAITING_WILL: Final = Charge("will that would have to wait", AlarmPolicy.LASTING, 1 << 10)
"""One that would stay in its outbox until there is room."""
RETAINED: Final = Charge("retained message", AlarmPolicy.GROWTH, 3_200)
READER_NAME: Final = Charge("name of a stored offset", AlarmPolicy.GROWTH, 512)
PUBLISHER_NAME: Final = Charge("name of a publisher", AlarmPolicy.GROWTH, READER_NAME.size_bytes)
WAITING_OFFSET: Final = Charge("waiting offset", AlarmPolicy.OPTIONAL, 4 << 10)
"""One with a new name, during an alarm."""
ADMIN_CHANGE: Final = Charge("setting", AlarmPolicy.ESSENTIAL, 16 << 10)
"""Any small change of an operator: a vhost, a user, a policy or the like. It is paced, but never refused."""
LARGE_ADMIN_CHANGE: Final = Charge("large setting", AlarmPolicy.GROWTH, 0)
ASSIGNED_RUN: Final = Charge("assigned run", AlarmPolicy.ELASTIC, 1 << 10)
"""Messages that were stored together, from their assignment to a consumer until it has settled them."""
LINK: Final = Charge("running link", AlarmPolicy.ELASTIC, 64 << 10, is_shared=False)
LINK_MESSAGES: Final = Charge("message of a link", AlarmPolicy.ELASTIC, COPIES, is_shared=False)
"""One byte of the messages that links hold beyond their budget."""
SAVED_LINK_MESSAGE: Final = Charge(LINK_MESSAGES.what, AlarmPolicy.ELASTIC, 2 * COPIES)
"""One byte of a large message that a blocked link saves in the metadata, as base64."""
FANOUT: Final = Charge("message to so many queues", AlarmPolicy.PACED, 0)
"""What messages take in the queues of a costly plan: `RoutePlan.cost_bytes`."""
FIRST_USE: Final = Charge("first use of a queue", AlarmPolicy.CREATION, 0)
"""Its shard creates it: `costs.creation_bytes`."""
JOB_BYTE: Final = Charge("work on a backlog", AlarmPolicy.BACKGROUND, 1)
"""One byte that a job of a leader adds to each replica."""
SMALL_BYTES_MAX: Final = 4 << 10
"""A session or a setting with more than this is large."""


def of_consumer(arguments: Any, *, has_own_queue: bool) -> Charge:
    """A consumer of direct replies has its own queue."""
    return CONSUMER.with_arguments(arguments).plus(QUEUE.size_bytes * has_own_queue)
