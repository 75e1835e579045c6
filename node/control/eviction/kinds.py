"""The kinds of backlog that can grow without anybody's wish. A client protocol adds that of its stored sessions."""

from abc import ABC, abstractmethod
from collections import Counter, deque
from collections.abc import Generator
from typing import Any, ClassVar, Final, NamedTuple, override

from cluster.types import METADATA_GROUP, transient_group_of
from node.broker.effects import Rejection
from node.broker.metadata import changes
from node.broker.metadata.audit.commands import Actor, Detail, actor_prefix, detail_prefix
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.backlogs import QueueBacklogs
from node.broker.queues.commands.eviction import evict_letters
from node.broker.queues.evictions import NAMED_CLIENTS_MAX, RECENT_MS
from node.broker.version import Capability
from node.control.auditor import Auditor
from node.control.eviction.choice import Candidate
from node.session.context import SessionContext
from node.session.frontend import Frontend
from node.session.pending_requests import Script, Task

CAUSE: Final = "low on disk"
"""As the audit trail has it."""


class Evicted(NamedTuple):
    """A backlog that this process has evicted. `name` is that of its queue; direct replies have none."""

    kind: str
    vhost: str
    name: str
    messages: int


class Losses:
    """What this process has evicted, for the metrics and the alarm `backlogs_evicted`.

    Attributes:
        backlogs, messages: since its start, by the label of their kind.
        recent, recent_count: the latest few that need this alarm, the last one first; and how many there were.
    """

    def __init__(self) -> None:
        self.backlogs, self.messages = Counter[str](), Counter[str]()
        self.recent: deque[Evicted] = deque(maxlen=NAMED_CLIENTS_MAX)
        self.recent_count = self._recent_until_ms = 0

    def count(self, kind: str, messages: int) -> None:
        self.backlogs[kind] += 1
        self.messages[kind] += messages

    def name(self, evicted: Evicted, now_ms: int) -> None:
        """Count a backlog, and name it in the alarm."""
        if not self.is_recent(now_ms):
            self.recent.clear()
            self.recent_count = 0
        self.count(evicted.kind, evicted.messages)
        self.recent.appendleft(evicted)
        self.recent_count, self._recent_until_ms = self.recent_count + 1, now_ms + RECENT_MS

    def is_recent(self, now_ms: int) -> bool:
        return self.recent_count > 0 and now_ms < self._recent_until_ms


class BacklogKind(ABC):
    """Says which backlogs of one kind may be evicted, evicts them, and tells their clients.

    Attributes:
        label: in the metrics.
        is_letters: it evicts the waiting dead letters of a queue, and not the queue.
    """

    label: ClassVar[str]
    is_letters: ClassVar = False

    def __init__(self, context: SessionContext, auditor: Auditor, losses: Losses) -> None:
        self._context = context
        self._node = context.node
        self._auditor = auditor
        self._losses = losses

    @abstractmethod
    def may_evict(self, group: int, uid: int, backlogs: QueueBacklogs, *, is_stalled: bool) -> bool:
        """`is_stalled`: see `StallWatch`."""

    @abstractmethod
    def evict(self, task: Task, chosen: list[Candidate]) -> Script:
        """The largest comes last, so that an alarm names it first."""

    def _audit(self, detail: Detail) -> None:
        self._auditor.record_in_background(Actor(self._node.node_name), detail._replace(cause=CAUSE))


class WaitingDeadLetters(BacklogKind):
    """They have no client that could be told. Their queue stays, and its books count them."""

    label = "dead_letters"
    is_letters = True

    @override
    def may_evict(self, group: int, uid: int, backlogs: QueueBacklogs, *, is_stalled: bool) -> bool:
        """Only the metadata still knows the strategy of a queue that has ended."""
        record = self._record_of(uid) if backlogs.letters.messages else None
        if record is None or record.settings.keeps_every_dead_letter:
            return False
        return self._node.has_version(group, Capability.BACKLOG_EVICTION)

    @override
    def evict(self, task: Task, chosen: list[Candidate]) -> Script:
        for each in chosen:
            record = self._record_of(each.uid)
            if record and (count := (yield from task.ask(each.group, evict_letters, each.uid))):
                vhost, name = record.vhost, record.name
                self._losses.name(Evicted(self.label, vhost, name, count), self._node.now_ms())
                self._audit(
                    Detail("queue", "purged", vhost, name, "drop its waiting dead letters", messages=count)
                )

    def _record_of(self, uid: int) -> QueueRecord | None:
        metadata = self._node.metadata
        return metadata.topology.queue_by_uid(uid) or metadata.tombstones.get(uid)


class ExclusiveQueues(BacklogKind):
    """The queues of this process's transient group whose subscribers have stalled.

    Such a queue is deleted, so each protocol cancels its consumers in its own way. A client that would not hear of that
    is closed with the reason. Either notice waits in the socket until the client reads again.
    """

    label = "exclusive_queue"

    def __init__(self, frontend: Frontend, auditor: Auditor, losses: Losses) -> None:
        super().__init__(frontend.context, auditor, losses)
        self._frontend = frontend

    @override
    def may_evict(self, group: int, uid: int, backlogs: QueueBacklogs, *, is_stalled: bool) -> bool:
        return is_stalled and group == transient_group_of(self._node.node_id)

    @override
    def evict(self, task: Task, chosen: list[Candidate]) -> Script:
        sessions = {session.id: session for session in self._frontend.sessions()}
        readers = {each.uid: session for session in sessions.values() for each in session.consumers()}
        for each in chosen:
            record, reader = self._node.metadata.topology.queue_by_uid(each.uid), readers.get(each.uid)
            owner = record.owner.session if record and record.owner else reader.id if reader else 0
            if (session := sessions.get(owner)) is not None and (yield from self._delete(task, each, record)):
                name = record.name if record else ""
                self._losses.name(
                    Evicted(self.label, session.vhost, name, each.messages), self._node.now_ms()
                )
                text = (
                    f"{f'exclusive queue {name!r}' if name else 'the queue of direct replies'} was deleted with "
                    f"{each.messages} messages, because they filled the disk and were not consumed"
                )
                session.log(text)
                session.awaits_reader = True
                if reader is None or not session.hears_of_cancels:
                    self._frontend.close(session.conn, text)

    def _delete(self, task: Task, queue: Candidate, record: QueueRecord | None) -> Generator[None, Any, bool]:
        """Returns whether the queue was still there. Its space comes back without waiting for the metadata."""
        reply = yield from task.ask(
            queue.group, commands.delete_queue, queue.uid, if_unused=False, if_empty=False
        )
        if isinstance(reply, Rejection):
            return False
        if record is not None:
            detail = Detail(cause=CAUSE, messages=queue.messages)
            prefixes = actor_prefix(Actor(self._node.node_name)) + detail_prefix(detail)
            self._node.submit(METADATA_GROUP, prefixes + changes.delete_queue(0, queue.uid))
        return True
