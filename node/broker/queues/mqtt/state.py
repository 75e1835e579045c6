"""All MQTT state of a shard, and the queries on it."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from node.broker.queues.mqtt.retained import RetainedStore
from node.broker.queues.mqtt.sessions import Sessions
from node.broker.queues.mqtt.wills import DueWill, WillOutbox
from node.broker.queues.state.queue import TIME_MAX


class MqttCounts(NamedTuple):
    sessions: int
    connected: int
    retained: int
    retained_bytes: int
    due_wills: int


@dataclass(slots=True)
class ReadWork:
    """What the reads of retained messages in one log entry have cost so far. It is not replicated."""

    index: int = 0
    steps: int = 0
    size_bytes: int = 0


class MqttState:
    """The machine reads only two attributes for an entry without MQTT. Call `refresh` after a change.

    Attributes:
        due_ts: when the next timer fires. It may be too early. `TIME_MAX`: none is set.
        is_unfinished: timers are due that one entry had no time for.
        has_leader_tasks: that is so, or wills are due.
        saved_counters: the row of the counters in the last checkpoint.
    """

    def __init__(self) -> None:
        self.sessions = Sessions()
        self.wills = WillOutbox()
        self.retained = RetainedStore()
        self.read_work = ReadWork()
        self.due_ts = TIME_MAX
        self.is_unfinished = self.has_leader_tasks = False
        self.saved_counters: bytes | None = None

    def refresh(self, now: int) -> None:
        sessions, retained = self.sessions, self.retained
        sessions.deadlines.trim(len(sessions.by_uid))
        retained.deadlines.trim(retained.count, retained.size_bytes)
        self.is_unfinished = sessions.deadlines.has_due(now) or retained.deadlines.has_due(now)
        self.due_ts = min(sessions.deadlines.next_ts, retained.deadlines.next_ts)
        self.has_leader_tasks = self.is_unfinished or bool(self.wills.due)

    def due_wills(self) -> Sequence[DueWill]:
        """In ascending order, and numbered without gaps. Do not change them."""
        return self.wills.due

    def has_session(self, uid: int) -> bool:
        return uid in self.sessions.by_uid

    @property
    def last_session(self) -> int:
        """A session up to this uid that is not here has ended for good."""
        return self.sessions.last_uid

    def vhosts(self) -> list[int]:
        """The uids of the vhosts with sessions or retained messages, in ascending order."""
        return sorted(self.sessions.by_vhost.keys() | self.retained.by_vhost.keys())

    def counts(self) -> MqttCounts:
        sessions, retained = self.sessions, self.retained
        connected = sum(map(len, sessions.by_node.values()))
        return MqttCounts(
            len(sessions.by_uid), connected, retained.count, retained.size_bytes, len(self.wills.due)
        )
