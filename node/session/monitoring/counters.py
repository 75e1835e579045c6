"""Message counters and rates of this node: for each channel, queue, exchange and vhost.

Whoever handles a run of messages adds its length once. So a counter costs the same for one message and for a
thousand. Counters start with the process and only rise. Rates come from samples that are taken every few
seconds. Those of a channel are taken only when it is queried, because a node may have 100,000 idle channels.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Mapping
from functools import lru_cache
from operator import add, attrgetter
from typing import ClassVar, Final

from cluster.replication.histogram import Histogram
from node.broker.metadata.records import QueueRecord
from node.session.monitoring.latencies import Latencies
from node.session.pending_requests import Script, Task

Counts = tuple[int, ...]
TotalsAndRates = Mapping[str, tuple[int, float]]
"""(total since the start, rate per second), by counter name."""

SAMPLE_MS: Final = 5_000
"""From one sample of a counter to the next. A rate is the mean of one to two such times."""
RATE_MS_MIN: Final = 1_000
"""A new counter counts as this old at least: else one message at its creation would look like thousands a second."""
SAMPLES_PER_TICK: Final = 250
"""With more than 20,000 counters, or on a busy node, the samples are therefore further apart."""
SAMPLE_PAUSE_MS_MIN: Final = 1_000
"""From one round of samples to the next."""
EAGERLY_COUNTED_QUEUES_MAX = 1000
"""A message to more queues is counted for each of them only with the next samples, which are spread over ticks."""
UNCOUNTED_ROUTES_MAX: Final = 4

SIZE_BUCKETS_BYTES: Final = (100, 1000, 10_000, 100_000, 1_000_000, 10_000_000, 50_000_000, 100_000_000)
LARGE_MESSAGE_BYTES: Final = 100_000


class Counters:
    """Monotonic counters with their rates."""

    __slots__ = ("_newer_sample", "_older_sample")

    kinds: ClassVar[tuple[str, ...]]
    read: ClassVar[attrgetter[Counts]]
    """Gets all counters of an object."""

    def __init__(self, now_ms: int) -> None:
        for kind in self.kinds:
            setattr(self, kind, 0)
        self._older_sample = self._newer_sample = (now_ms, self.read(self))

    def sample(self, now_ms: int) -> None:
        self._older_sample, self._newer_sample = self._newer_sample, (now_ms, self.read(self))

    def sample_if_due(self, now_ms: int) -> None:
        """Take a sample if the last one is old: for counters that are sampled only when they are queried."""
        if now_ms - self._newer_sample[0] >= SAMPLE_MS:
            self.sample(now_ms)

    def absorb(self, other: Counters) -> None:
        """Add the totals of another, without raising the rates."""
        counts = other.read(other)
        for kind, count in zip(self.kinds, counts, strict=True):
            setattr(self, kind, getattr(self, kind) + count)
        self._older_sample, self._newer_sample = [
            (ms, tuple(map(add, then, counts))) for ms, then in (self._older_sample, self._newer_sample)
        ]

    def counted(self, now_ms: int) -> TotalsAndRates:
        """Total and rate of each counter that is not 0."""
        since_ms, before = self._older_sample
        passed_ms = max(now_ms - since_ms, RATE_MS_MIN)
        return {
            kind: (now, (now - then) * 1000 / passed_ms)
            for kind, now, then in zip(self.kinds, self.read(self), before, strict=True)
            if now
        }


class Traffic(Counters):
    """Message counters of one entity. `publish_out` counts a message once for each queue that it went to.

    `publish_confirm` counts the published messages whose publisher wants a confirm, of a vhost only.
    """

    __slots__ = kinds = (
        "publish", "publish_out", "publish_confirm", "confirm", "return_unroutable", "drop_unroutable", "deliver",
        "deliver_no_ack", "get", "get_no_ack", "get_empty", "redeliver", "ack",
    )  # fmt: skip

    read = attrgetter(*kinds)

    publish: int
    publish_out: int
    publish_confirm: int
    confirm: int
    return_unroutable: int
    drop_unroutable: int
    deliver: int
    deliver_no_ack: int
    get: int
    get_no_ack: int
    get_empty: int
    redeliver: int
    ack: int


class QueueTraffic(Traffic):
    """One message may need 100,000 of these, all with the same counts. So they are made fast, and share samples."""

    __slots__ = ()

    def __init__(self, now_ms: int) -> None:
        self.publish = self.publish_out = self.publish_confirm = self.confirm = self.return_unroutable = 0
        self.drop_unroutable = self.deliver = self.deliver_no_ack = self.get = self.get_no_ack = 0
        self.get_empty = self.redeliver = self.ack = 0
        self._older_sample = self._newer_sample = _first_sample(now_ms)

    def sample_interned(self, samples: dict[Counts, tuple[int, Counts]], now_ms: int) -> None:
        """`samples` has those that others have taken at this time."""
        counts = self.read(self)
        self._older_sample, self._newer_sample = (
            self._newer_sample,
            samples.setdefault(counts, (now_ms, counts)),
        )


@lru_cache(1)
def _first_sample(now_ms: int) -> tuple[int, Counts]:
    return now_ms, (0,) * len(Traffic.kinds)


class NodeCounters:
    """The counters of a node.

    Args:
        collect: flushes the counts of the route caches into `published`.
        drop_leftovers: is called before each round of samples.

    Attributes:
        vhosts: by name. All messages of the node are in one of them; those of deleted vhosts in "".
        protocols: the part of them that each `protocol_label` has.
        exchanges: by vhost and name.
        queues: by uid.
        queue_latencies: by uid, of the queues that have had deliveries here.
        vhost_latencies: by name. They leave out streams, whose messages wait for nobody, and queues with a limit on
            deliveries, whose messages are meant to wait.
        churn: how often something was opened or closed, declared or deleted here.
        forced_closes: clients that the node has closed because of its own state, by cause.
        sizes: of the published messages, with their headers, in bytes. Those of a run count with their mean.
        publishers: open channels that have published something, by `protocol_label`.
        stream_publishers, stream_errors: the declared publishers of the stream protocol, and its refusals by code.
        due_ms: when `sample` is. It is no timer, because an idle node need not wake up for it.
    """

    __slots__ = (
        "_checked_routes_version",
        "_drop_leftovers",
        "_flush_route_counts",
        "_now_ms",
        "_traffic_by_label",
        "_uncounted_publishes",
        "churn",
        "due_ms",
        "exchanges",
        "forced_closes",
        "protocols",
        "publishers",
        "queue_latencies",
        "queues",
        "sizes",
        "stream_errors",
        "stream_publishers",
        "vhost_latencies",
        "vhosts",
    )  # fmt: skip

    def __init__(
        self, now_ms: Callable[[], int], collect: Callable[[], None], drop_leftovers: Callable[[], None]
    ) -> None:
        self.vhosts: dict[str, Traffic] = {}
        self.exchanges: dict[tuple[str, str], Traffic] = {}
        self.queues: dict[int, QueueTraffic] = {}
        self.queue_latencies: dict[int, Latencies] = {}
        self.vhost_latencies: defaultdict[str, Latencies] = defaultdict(Latencies)
        self.churn = Churn(now_ms())
        self.forced_closes = {"cut_off": 0, "session_expired": 0}
        self.sizes = Histogram(SIZE_BUCKETS_BYTES)
        self.protocols: dict[str, Counter[str]] = {}
        self.publishers: Counter[str] = Counter()
        self.stream_publishers = 0
        self.stream_errors: Counter[int] = Counter()
        # By label and vhost, since the last `collect`.
        self._traffic_by_label: dict[tuple[str, str], Traffic] = {}
        self._uncounted_publishes: Counter[frozenset[int]] = Counter()  # published messages, by their queues
        self._checked_routes_version = -1  # of the routes, when all `queues` were last looked up
        self._flush_route_counts, self._drop_leftovers = collect, drop_leftovers
        self._now_ms, self.due_ms = now_ms, now_ms()

    @property
    def large_bytes(self) -> int:
        """At least so many bytes were published in messages above `LARGE_MESSAGE_BYTES`."""
        buckets = zip(SIZE_BUCKETS_BYTES, self.sizes.counts[1:], strict=True)
        return sum([least * count for least, count in buckets if least >= LARGE_MESSAGE_BYTES])

    def vhost(self, name: str) -> Traffic:
        return self._traffic_of(self.vhosts, name)

    def protocol_traffic(self, label: str, vhost: str) -> Traffic:
        """Where the clients of a vhost count. A label costs them nothing: `collect` books their counts twice."""
        return self._traffic_of(self._traffic_by_label, (label, vhost)) if label else self.vhost(vhost)

    def collect(self) -> None:
        """Bring all counters up to date."""
        self._flush_route_counts()
        for (label, vhost), new in self._traffic_by_label.items():
            of_protocol, of_vhost = self.protocols.setdefault(label, Counter()), self.vhost(vhost)
            for kind, count in zip(new.kinds, new.read(new), strict=True):
                if count:
                    of_protocol[kind] += count
                    setattr(of_vhost, kind, getattr(of_vhost, kind) + count)
                    setattr(new, kind, 0)

    def queue(self, uid: int) -> QueueTraffic:
        traffic = self.queues.get(uid)
        if traffic is None:
            traffic = self.queues[uid] = QueueTraffic(self._now_ms())
            self._checked_routes_version = -1
        return traffic

    def latencies_of(self, queue: QueueRecord) -> Latencies:
        if queue.uid not in self.queue_latencies:
            self.queue(queue.uid)  # they are dropped together
            self.queue_latencies[queue.uid] = Latencies(self._vhost_latencies_of(queue))
        return self.queue_latencies[queue.uid]

    def _vhost_latencies_of(self, queue: QueueRecord) -> Latencies | None:
        is_apart = queue.settings.is_stream or queue.settings.limits_deliveries
        return None if is_apart else self.vhost_latencies[queue.vhost]

    def published(self, label: str, vhost: str, exchange: str, uids: frozenset[int], count: int) -> None:
        """Count messages that were published to an exchange and routed to these queues."""
        for traffic in (
            self._traffic_of(self.exchanges, (vhost, exchange)),
            self.protocol_traffic(label, vhost),
        ):
            traffic.publish += count
            traffic.publish_out += count * len(uids)
        if len(uids) > EAGERLY_COUNTED_QUEUES_MAX:
            uids = self._defer_queue_counts(uids, count)
        for uid in uids:
            self.queue(uid).publish += count

    def _defer_queue_counts(self, uids: frozenset[int], count: int) -> frozenset[int]:
        """Returns the queues that must be counted now. A route that has only grown needs no place of its own."""
        for known in self._uncounted_publishes:
            if known is uids or (len(uids) - len(known) <= EAGERLY_COUNTED_QUEUES_MAX and known <= uids):
                self._uncounted_publishes[known] += count
                return frozenset() if len(uids) == len(known) else uids - known
        if len(self._uncounted_publishes) >= UNCOUNTED_ROUTES_MAX:
            return uids
        self._uncounted_publishes[uids] = count
        return frozenset()

    def sample(self, task: Task) -> Script:
        """Drop the counters of what is deleted, and sample all others."""
        self.due_ms = self._now_ms() + SAMPLE_MS
        self.collect()
        topology = task.requests.node.metadata.topology
        for key in [key for key in self.exchanges if topology.exchange(*key) is None]:
            del self.exchanges[key]
        self._drop_leftovers()
        self.churn.sample(self._now_ms())
        unbooked, self._uncounted_publishes = self._uncounted_publishes, Counter()
        version = task.requests.node.metadata.routes_version + task.requests.node.metadata.revision
        may_have_changed, self._checked_routes_version = (
            unbooked or version != self._checked_routes_version,
            version,
        )
        uids = set(self.queues).union(*unbooked) if unbooked else self.queues
        unsampled: list[Traffic | int] = [*self.vhosts.values(), *self.exchanges.values(), *uids]
        for first in range(0, len(unsampled), SAMPLES_PER_TICK):
            if first:
                yield from task.next_tick()
            now_ms, topology = self._now_ms(), task.requests.node.metadata.topology
            self.due_ms = max(self.due_ms, now_ms + SAMPLE_PAUSE_MS_MIN)
            samples: dict[Counts, tuple[int, Counts]] = {}
            for each in unsampled[first : first + SAMPLES_PER_TICK]:
                if isinstance(each, Traffic):
                    each.sample(now_ms)
                elif may_have_changed and (record := topology.queue_by_uid(each)) is None:
                    self.queues.pop(each, None)
                    self.queue_latencies.pop(each, None)
                else:
                    if may_have_changed and record and each in self.queue_latencies:
                        self.queue_latencies[each].whole = self._vhost_latencies_of(record)
                    traffic = self.queue(each)
                    for route in unbooked:
                        if each in route:
                            traffic.publish += unbooked[route]
                    traffic.sample_interned(samples, now_ms)

    def vhost_names(self) -> set[str]:
        return {*self.vhosts, *self.vhost_latencies}

    def drop_vhosts(self, names: Collection[str]) -> None:
        """Call it right after `collect`. The sums over all vhosts stay, because metrics must not fall."""
        for name in names:
            if (traffic := self.vhosts.pop(name, None)) is not None:
                self.vhost("").absorb(traffic)
            if (latencies := self.vhost_latencies.pop(name, None)) is not None:
                self.vhost_latencies[""].absorb(latencies)
        for key in [key for key in self._traffic_by_label if key[1] in names]:
            del self._traffic_by_label[key]

    def _traffic_of[Key: Hashable](self, by_key: dict[Key, Traffic], key: Key) -> Traffic:
        traffic = by_key.get(key)
        if traffic is None:
            traffic = by_key[key] = Traffic(self._now_ms())
        return traffic


class Churn(Counters):
    """How many connections, channels and queues were created and closed on this node."""

    __slots__ = kinds = (
        "connection_created", "connection_closed", "channel_created", "channel_closed",
        "queue_declared", "queue_created", "queue_deleted",
    )  # fmt: skip

    read = attrgetter(*kinds)

    connection_created: int
    connection_closed: int
    channel_created: int
    channel_closed: int
    queue_declared: int
    queue_created: int
    queue_deleted: int
