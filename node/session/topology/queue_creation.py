"""Creates a queue in its group before the first command that names it.

A declaration writes only to the metadata, so the group may not know the queue yet. Each node submits the creation
once. If the group does not have the queue after that, the queue was deleted, and must not be created again.

The charge of a declaration may be long past by then, so the creation has its own.
"""

from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import QueueRecord
from node.broker.queue_arguments import OLD_QUEUE_VERSION
from node.broker.queues import commands
from node.broker.queues.commands.costs import creation_bytes
from node.broker.queues.moves.commands import await_import
from node.session.flow_control.charges import FIRST_USE
from node.session.flow_control.memory_guard import MemoryGuard
from node.session.interfaces import NodeInterface

REMEMBERED_QUEUES_MAX = 1 << 20
"""A node remembers so many creations. If there are more, it starts over, which only costs redundant commands."""


class QueueCreator:
    """`created` has the uids of the queues whose creation this node has submitted.

    Each has the id of the move that was unsettled then, or 0. Its target may have refused, so that counts only while
    the move is unsettled.
    """

    __slots__ = ("_memory", "_node", "created")

    def __init__(self, node: NodeInterface, memory: MemoryGuard) -> None:
        self._node = node
        self._memory = memory
        self.created: dict[int, int] = {}

    def is_created(self, record: QueueRecord) -> bool:
        """False also for a queue whose deletion has reached its group, and not yet the local metadata."""
        if record.uid in self.created:
            move = self.created[record.uid]
            if not move or move == self._unsettled_move(record.uid):
                return True
        return self._node.knows_queue(record.group, record.uid)

    def _unsettled_move(self, uid: int) -> int:
        unsettled = self._node.metadata.moves.unsettled
        return unsettled[uid].id if uid in unsettled else 0

    def has_room(self, *, is_first: bool) -> bool:
        """Whether a message may have another of its queues created now.

        When no measurement can help, publishers are blocked. What still comes gets one queue in each attempt.
        """
        memory = self._memory
        return memory.has_room(FIRST_USE) or (is_first and memory.is_exhausted(FIRST_USE, is_urgent=True))

    def ensure(self, record: QueueRecord, *, is_deferred: bool = False) -> None:
        """Make sure that the group knows the queue. Call this before a command that names the queue."""
        if self.is_created(record):
            return
        if len(self.created) >= REMEMBERED_QUEUES_MAX:
            self.created.clear()
        self.create(record, is_deferred=is_deferred)

    def renew(self, record: QueueRecord) -> None:
        """The same for a declaration, also a passive one: it counts as a use of a queue with x-expires."""
        if record.settings.expires_ms:
            self.create(record)
        else:
            self.ensure(record)

    def create(self, record: QueueRecord, *, is_deferred: bool = False) -> None:
        """Create the queue in its group. If the group has it already, this counts as use of the queue (x-expires)."""
        if not self.is_created(record):
            self._memory.spend(FIRST_USE.plus(creation_bytes(record.settings)))
        self.created[record.uid] = self._unsettled_move(record.uid)
        submit = self._node.submit_held if is_deferred else self._node.submit
        submit(record.group, create_command(self._node.metadata, record))


def create_command(metadata: MetadataMachine, record: QueueRecord) -> commands.Parts:
    """The commands that create a queue in its group, with its effective arguments."""
    table = record.table_without_dormant if record.declared_in <= OLD_QUEUE_VERSION else record.table
    config = commands.QueueConfig(record.durable, record.exclusive, record.auto_delete, table)
    created = commands.create_queue(0, record.uid, config.encode())
    if (move := metadata.moves.unsettled.get(record.uid)) is not None and move.target == record.group:
        created = await_import(0, record.uid, move.id) + created
    current = metadata.topology.queue_by_uid(record.uid)
    is_changed = current is not None and current.effective_arguments != table
    return created + arguments_command(metadata, record.uid, 0) if is_changed else created


def arguments_command(metadata: MetadataMachine, uid: int, request_id: int) -> commands.Parts:
    """The command that gives a queue its effective arguments. The queue must be in the metadata.

    Several nodes may submit it. The group keeps the arguments of the newest metadata revision.
    """
    record = metadata.topology.queue_by_uid(uid)
    assert record is not None, "the caller has checked that"
    return commands.change_queue(request_id, uid, metadata.revision, record.effective_arguments)
