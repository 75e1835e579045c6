"""How state says what memory it takes, and for whom (ADR 81). `node/control/memory_survey.py` collects the answers.

Nothing is counted while messages flow. A survey asks, and the answers are lengths times constants, or running totals.
"""

from abc import ABC, abstractmethod
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from enum import StrEnum, auto
from gc import get_referents
from itertools import repeat
from sys import getsizeof
from typing import Final

NUMBER_BYTES: Final = 32
STRING_OVERHEAD_BYTES: Final = 56
"""A `str` or `bytes` beside its characters."""
PAIR_BYTES: Final = 160
"""An item of a table: a pair of numbers, or a key with its value."""
SMALL_OBJECTS_MAX: Final = 32_768
"""`Sizes.count_already_seen` forgets the objects that it has seen when they are more."""


class Holder(StrEnum):
    """What memory is used for. The values are labels of a metric, so they never change.

    A holder has one remedy, which frees all of it. State that no present remedy frees needs a holder of its own.
    """

    QUEUES = auto()
    MESSAGE_INDEX = auto()
    EXCLUSIVE_MESSAGES = auto()
    DELAYED_MESSAGES = auto()
    DEAD_LETTERS = auto()
    ACKED_MESSAGES = auto()
    KEY_RATES = auto()
    UNACKED_MESSAGES = auto()
    CONSUMERS = auto()
    DEDUP_IDS = auto()
    STORED_OFFSETS = auto()
    PUBLISHER_NAMES = auto()
    SUBSCRIBERS = "mqtt_sessions"
    RETAINED_MESSAGES = auto()
    BINDINGS = auto()
    DEFINITIONS = auto()
    AUDIT = auto()
    CONNECTIONS = auto()
    TRANSACTIONS = auto()
    PUBLISHING = auto()
    OUTPUT = auto()
    SOCKETS = auto()
    ROUTES = auto()
    STATISTICS = auto()
    TIMELINES = auto()
    LINKS = auto()
    LOG = auto()
    COPIES = auto()
    OTHER = auto()


HOLDER_BY_MODULE: Final = {
    "cluster": Holder.LOG,
    "cluster.backup": Holder.COPIES,
    "cluster.driver": Holder.OTHER,
    "cluster.membership": Holder.OTHER,
    "cluster.packed_rows": Holder.COPIES,
    "cluster.repair": Holder.COPIES,
    "cluster.replication.cut_changes": Holder.COPIES,
    "node.broker.metadata": Holder.DEFINITIONS,
    "node.broker.queues": Holder.QUEUES,
    "node.broker.queues.moves.incoming": Holder.COPIES,
    "node.broker.queues.moves.places": Holder.COPIES,
    "node.broker.queues.mqtt": Holder.SUBSCRIBERS,
    "node.broker.queues.state.consumer_registry": Holder.CONSUMERS,
    "node.broker.queues.state.refcounts": Holder.MESSAGE_INDEX,
    "node.broker.queues.observer": Holder.TIMELINES,
    "node.control": Holder.OTHER,
    "node.control.jobs": Holder.MESSAGE_INDEX,  # a job that waits ends with the messages of its queue
    "node.control.queue_moves.copy_sender": Holder.COPIES,
    "node.core": Holder.OTHER,
    "node.links": Holder.LINKS,
    "node.management": Holder.OTHER,
    "node.management.stats": Holder.STATISTICS,
    "node.message.published_run": Holder.PUBLISHING,
    "node.net": Holder.CONNECTIONS,
    "node.protocols": Holder.CONNECTIONS,
    "node.relay": Holder.LOG,
    "node.runtime": Holder.OTHER,
    "node.session.channels": Holder.CONNECTIONS,
    "node.session.channels.transaction": Holder.TRANSACTIONS,
    "node.session.clients": Holder.CONNECTIONS,
    "node.session.context": Holder.OTHER,
    "node.session.delivery": Holder.CONSUMERS,
    "node.session.forwarding.dead_lettering": Holder.DEAD_LETTERS,
    "node.session.frontend": Holder.CONNECTIONS,
    "node.session.monitoring.counters": Holder.STATISTICS,
    "node.session.publishing.receipt": Holder.PUBLISHING,
    "node.session.publishing.route_cache": Holder.ROUTES,
    "node.session.publishing.router": Holder.ROUTES,
    "node.session.tracing": Holder.TIMELINES,
    "node.storage": Holder.LOG,
}
"""By module or package. An object of any other module belongs to the holder of the object that refers to it."""


class Sizes:
    """Takes the answers.

    Attributes:
        largest: the bytes and the uid of the queue that has most of a holder.
        to_measure, to_count: what the survey has still to do.
    """

    __slots__ = ("_latest", "_shared", "_small", "by_holder", "largest", "to_count", "to_measure")

    def __init__(self) -> None:
        self.by_holder: Counter[Holder] = Counter()
        self.largest: dict[Holder, tuple[int, int]] = {}
        self.to_measure: list[tuple[object, Holder]] = []
        self.to_count: deque[Iterator[None]] = deque()
        self._latest: dict[Holder, tuple[int, int]] = {}  # like `largest`
        self._shared: set[int] = set()
        self._small: set[int] = set()

    def add(self, holder: Holder, size_bytes: int, *, uid: int = 0) -> None:
        """`uid` is that of the queue which has these bytes. The parts of one queue must follow each other."""
        self.by_holder[holder] += size_bytes
        if uid and size_bytes:
            before_bytes, before_uid = self._latest.get(holder, (0, 0))
            own = self._latest[holder] = (size_bytes + before_bytes * (before_uid == uid), uid)
            if own[0] > self.largest.get(holder, (0, 0))[0]:
                self.largest[holder] = own

    def is_new(self, shared: object) -> bool:
        """Whether this is the first of the owners of an object to ask. That one counts it."""
        count = len(self._shared)
        self._shared.add(id(shared))
        return len(self._shared) > count

    def count_already_seen(self, objects: Iterable[object]) -> int:
        """Like `is_new`, for many small objects: how many of them another owner has counted. It may say too few."""
        ids = set(map(id, objects))
        new = ids - self._small
        if len(self._small) > SMALL_OBJECTS_MAX:
            self._small = ids
        else:
            self._small |= new
        return len(ids) - len(new)

    def count_each[T](self, items: Iterable[T], count: Callable[[T, Sizes], None]) -> None:
        """Count the items of a large table, later and in steps. They may have left the table by then."""
        self.to_count.append(map(count, list(items), repeat(self)))

    def measure(self, holder: Holder, *objects: object) -> None:
        """Leave objects to the survey, which weighs them with all that they refer to, and samples large tables."""
        self.to_measure += [(each, holder) for each in objects]


class SelfSizing(ABC):
    """State that says its size. The survey asks it, and does not look inside. The simulator checks the answer."""

    __slots__ = ()

    @abstractmethod
    def count_memory(self, sizes: Sizes) -> None:
        """Add all that it has. This changes nothing, and leaves work that grows with the state to `count_each`."""


class CountedByOwner:
    """One of many, which a `SelfSizing` counts. The survey passes it over, whatever else refers to it."""

    __slots__ = ()


def shallow_bytes(*owners: object) -> int:
    """Of some objects and their attributes. That includes the slots of their tables, but not the items."""
    attributes = [each for each in get_referents(*owners) if not isinstance(each, type)]
    return sum(map(getsizeof, (*owners, *attributes)))
