"""All MQTT state of a shard, and the queries on it."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from node.broker.queues.engine import Engine
from node.broker.queues.evictions import Evictions
from node.broker.queues.mqtt.retained import RetainedStore
from node.broker.queues.mqtt.sessions import Sessions
from node.broker.queues.mqtt.wills import DueWill, WillOutbox


class MqttCounts(NamedTuple):
    sessions: int
    connected: int
    retained: int
    retained_bytes: int
    due_wills: int


@dataclass(slots=True)
class RetainedReadCost:
    """What the reads of retained messages in one log entry have cost so far. It is not replicated."""

    index: int = 0
    steps: int = 0
    size_bytes: int = 0


class MqttState:
    """`engine` has the queues of the sessions. `saved_counters` and `saved_evictions` are checkpoint rows."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.sessions = Sessions()
        self.wills = WillOutbox()
        self.retained = RetainedStore()
        self.evictions = Evictions()
        self.retained_read_cost = RetainedReadCost()
        self.saved_counters: bytes | None = None
        self.saved_evictions: bytes | None = None

    def due_wills(self) -> Sequence[DueWill]:
        """In ascending order, and numbered without gaps. Do not change them."""
        return self.wills.due

    def has_session(self, uid: int) -> bool:
        return uid in self.sessions.by_uid

    def queue_of(self, uid: int) -> int:
        """The queue that a session has attached. 0: it has none, or there is no such session."""
        session = self.sessions.by_uid.get(uid)
        return session.queue_uid if session is not None else 0

    @property
    def last_session_uid(self) -> int:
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
