"""Admits the names that a stream keeps for good: those of stored offsets, and those of publishers.

Every request that can give a stream a name passes here. A name that the stream has costs nothing, so its reader or
publisher goes on during a memory alarm. A new one is growth.
"""

from collections import Counter
from collections.abc import Callable, Generator
from typing import Any, Final

from node.broker.effects import Rejection
from node.broker.metadata.accounts.permissions import resource_name
from node.broker.metadata.records import QueueRecord
from node.broker.queues.streams import commands
from node.broker.queues.streams.commands import Seek, StreamFacts
from node.errors import ResourceError
from node.session.flow_control import charges
from node.session.flow_control.memory_guard import MemoryGuard
from node.session.interfaces import NodeInterface
from node.session.pending_requests import NoReply, Script, Task
from node.session.topology.moving_queues import MovingQueues

OFFSET_WAITS_TEXT: Final = "low on memory: an offset with a new name waits for the end of the memory alarm"
OFFSET_DROPPED_TEXT: Final = (
    "low on memory: an offset with a new name is not stored, because its connection has ended"
)
TOO_MANY_WAITING_TEXT: Final = (
    "low on memory: too many offsets with new names wait for the end of the memory alarm"
)
LOOKUPS_MAX: Final = 16
"""During an alarm, the groups are asked for the names of so many offsets of a connection at once."""

_OffsetKey = tuple[int, int, bytes]
"""A connection, the uid of a stream, and a name."""


class StreamNameAdmission:
    """One for each node."""

    __slots__ = ("_lookup_counts", "_memory_guard", "_moves", "_node", "_waiting_offsets")

    def __init__(self, node: NodeInterface, guard: MemoryGuard, moves: MovingQueues) -> None:
        self._moves = moves
        self._node = node
        self._memory_guard = guard
        self._waiting_offsets: dict[_OffsetKey, int] = {}  # the latest offset of each
        self._lookup_counts: Counter[int] = Counter()  # by connection

    def admit(self, task: Task, record: QueueRecord, name: bytes, *, is_publisher: bool = False) -> Script:
        """For a request that has an answer. Raises 506 if the name is new, and there is no memory for it."""
        if self._node.knows_name(record.group, record.uid, name, is_publisher=is_publisher):
            return
        charge = charges.PUBLISHER_NAME if is_publisher else charges.READER_NAME
        refusal = yield from self._memory_guard.admit(task, charge.times(1, len(name)))
        if refusal and not (yield from self._has_name(task, record, name, is_publisher=is_publisher)):
            raise ResourceError(refusal)

    def admit_offset(
        self, task: Task, record: QueueRecord, name: bytes, offset: int, log: Callable[[str], None]
    ) -> Generator[None, Any, int | None]:
        """For an offset that gets no answer, and so cannot be refused. Returns the one to store now, if there is any.

        Under a new name it waits for the end of an alarm, without holding up the client's other requests. Later offsets
        of the name take its place. A connection with more such names than its reserve holds is closed.
        """
        session, guard = task.session, self._memory_guard
        assert session is not None, "only clients store offsets in this way"
        if (key := (session.conn, record.uid, name)) in self._waiting_offsets:
            self._waiting_offsets[key] = offset
            return None
        record = self._node.metadata.topology.queue_by_uid(record.uid) or record  # it may have moved
        if self._node.knows_name(record.group, record.uid, name, is_publisher=False):
            return offset
        charge = charges.READER_NAME.times(1, len(name))
        if not guard.is_low(charge):
            guard.pace(session, charge)
            return offset
        self._waiting_offsets[key] = offset
        try:
            if not (yield from self._look_up(task, session.conn, record, name)):
                yield from self._await_alarm_end(task, charge, _describe(record, name, offset), log)
            return self._waiting_offsets[key]
        except NoReply:
            log(f"{OFFSET_DROPPED_TEXT}: {_describe(record, name, self._waiting_offsets[key])}")
            return None
        finally:
            del self._waiting_offsets[key]

    def _look_up(self, task: Task, conn: int, record: QueueRecord, name: bytes) -> Generator[None, Any, bool]:
        """Whether the stream has the name of an offset. It goes on if the connection ends."""
        self._lookup_counts[conn] += 1
        try:
            return (yield from self._has_name(task, record, name, is_publisher=False))
        except NoReply as error:
            if error.is_expired or not self._moves.is_moving(record.uid):
                raise
            # The end of the connection has broken off the wait for a move.
            return (yield from self._has_name(task, record, name, is_publisher=False))
        finally:
            self._lookup_counts[conn] -= 1
            if not self._lookup_counts[conn]:
                del self._lookup_counts[conn]

    def _await_alarm_end(
        self, task: Task, charge: charges.Charge, description: str, log: Callable[[str], None]
    ) -> Script:
        """For an offset with a new name. Raises NoReply if its connection ends first."""
        session, guard = task.session, self._memory_guard
        assert session is not None
        if guard.is_low(charge):
            if not session.ended and guard.take(session, charges.WAITING_OFFSET):
                session.fail(ResourceError(TOO_MANY_WAITING_TEXT))
            if session.ended:
                raise NoReply(is_expired=False)
            log(f"{OFFSET_WAITS_TEXT}: {description}")
            try:
                yield from guard.await_alarm_end(task, charge)
            finally:
                guard.release(session, charges.WAITING_OFFSET)
        guard.pace(session, charge)

    def has_room_for_lookup(self, conn: int) -> bool:
        """If not, the connection's next offset must `await_lookups`."""
        return self._lookup_counts.get(conn, 0) < LOOKUPS_MAX

    def await_lookups(self, task: Task, conn: int, record: QueueRecord) -> Script:
        """Hold up a client's requests while its offsets have too many lookups. This one's reply comes after theirs."""
        if not self.has_room_for_lookup(conn):
            yield from self.query(task, record, b"", commands.NEXT)

    def await_offset(self, task: Task, record: QueueRecord, name: bytes) -> Script:
        """Let a query follow an offset that its client has sent before, unless that waits for the end of an alarm."""
        if task.session is not None and (task.session.conn, record.uid, name) in self._waiting_offsets:
            yield from self._has_name(
                task, record, name, is_publisher=False
            )  # its reply comes after the other's

    def query(
        self, task: Task, record: QueueRecord, name: bytes, place: Seek
    ) -> Generator[None, Any, bytes | Rejection]:
        """Return packed `StreamFacts`. A read has no place in the log, so a seal may overtake it."""
        while True:
            record = yield from self._moves.await_end(task, record, has_deadline=True)
            self._node.query_stream(record.group, record.uid, task.request(record.group), name, place)
            reply: bytes | Rejection = yield
            if reply is not Rejection.NO_QUEUE or self._moves.group_of(record) == record.group:
                return reply

    def _has_name(
        self, task: Task, record: QueueRecord, name: bytes, *, is_publisher: bool
    ) -> Generator[None, Any, bool]:
        """Ask the group: the local replica may lag, or there may be none."""
        if isinstance(reply := (yield from self.query(task, record, name, commands.NEXT)), Rejection):
            return False
        facts = StreamFacts.unpack(reply)
        return facts.has_publisher if is_publisher else facts.has_reader


def _describe(record: QueueRecord, name: bytes, offset: int) -> str:
    return f"{offset} in {resource_name('queue', record.name, record.vhost)}, for {name.decode(errors='replace')!r}"
