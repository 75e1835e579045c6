"""Every message that leaves a queue has somebody who asked for it, and no confirmed message ends in another way.

The broker gives the reason of each exit. `GROUNDS` says who can ask for that reason, and `Requests` whether anybody
has. So an argument that the broker has set itself is no ground, and neither is a default.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from cluster.types import METADATA_GROUP, Entry, transient_group_of
from node.broker.queues.commands import publishing
from node.broker.queues.commands.framing import HEAD
from node.broker.queues.machine import QueueMachine
from node.broker.queues.part import Handler
from node.broker.queues.state import packed, waiting_letters
from node.broker.queues.state.books import EXITS_FROM_OUTBOX, Departure, Exit
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, OFFSET, returns_of
from node.broker.topics.names import REPLAY_ID_HEADER
from node.broker.version import Behaviour
from node.message.records import Record, read_record
from tests.node.parts import handles_of
from tests.sim.checks.history import Violation
from tests.sim.checks.relay import Reference
from tests.sim.checks.requests import RecordingClient, Request, name_of
from tests.sim.checks.uptime import Uptime
from tests.sim.part import Part
from tests.sim.world import SimNode

if TYPE_CHECKING:
    from tests.sim.run import Run

LENGTH_LIMITS = ("x-max-length", "x-max-length-bytes")
DROPPABLE_EXITS = (Exit.EXPIRED, Exit.MAXLEN, Exit.REFUSED)
"""Their dead letters have the reason `expired` or `maxlen`."""
NOT_STORED = (Exit.DUPLICATE, Exit.REFUSED, Exit.SENT_BACK)


class Leaving(NamedTuple):
    """One message at its exit.

    Args:
        age_ms: by the time of its group. None: it has moved there with its queue.
        returns: how often it has come back from a consumer.
        held: the messages of its queue, with those that leave.
        version: the behaviour version of its group.
    """

    queue: str
    name: bytes
    record: Record
    departure: Departure
    group: int
    age_ms: int | None
    returns: int
    held: int
    version: int


class ExitChecks(Part):
    """It judges each exit when its entry is committed, so a later request explains nothing.

    It reports at the end of the run, because the checks of a feature can say better what went wrong.

    Attributes:
        on_exit: called with each.
    """

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self.on_exit: list[Callable[[Leaving], None]] = []
        self._queue_names: dict[int, str] = {}  # by uid, also of deleted queues
        self._named: dict[int, tuple[int, int]] = {}  # by node: boot, and the metadata that it had applied
        self._shards: dict[int, _Shard] = {}
        self._offers: defaultdict[bytes, Counter[str]] = defaultdict(Counter)  # by message and queue
        self._exits: defaultdict[tuple[str, bytes], list[Exit]] = defaultdict(list)
        self._offers_when_sent: dict[tuple[str, bytes], int] = {}  # when it first went into the outbox
        self._letters = Counter[str]()  # by queue: those in its outbox
        self._uptime = Uptime(run)
        self._unasked: list[str] = []

    # -- watching --------------------------------------------------------------------------------------

    def watch(self) -> None:
        cluster = self.run.cluster
        self._requests = cluster.requests
        cluster.amqp_client_for = partial(RecordingClient, self._requests, self._uptime.now)
        self.run.model.on_commit.append(self._follow)
        self.run.world.on_crash.append(self._uptime.note_crash)

    def _follow(self, group: int, entry: Entry) -> None:
        if group == METADATA_GROUP:
            return
        self._uptime.note_commit(group, entry)
        if group not in self._shards:
            self._shards[group] = _Shard(self, group)
        self._shards[group].apply(entry)

    def check_node(self, sim: SimNode) -> None:
        core = self.run.cluster.cores[sim.id]
        self._uptime.note_running()
        known, present = self._named.get(sim.id), (sim.boot, handles_of(core)[METADATA_GROUP].applied)
        if known == present:
            return
        self._named[sim.id] = present
        self._queue_names |= {
            record.uid: record.name if record.vhost == "/" else f"{record.vhost}/{record.name}"
            for record in core.metadata.topology.queues()
        }
        if known is None or known[0] != sim.boot:
            group = transient_group_of(sim.id)
            _Watcher(self, group, core.queues[group])

    def queue_name(self, uid: int) -> str | None:
        """Outside the default vhost, it is `vhost/name`. None: it is the broker's own, as for direct replies."""
        return self._queue_names.get(uid)

    def offered(self, queue: str, name: bytes) -> None:
        self._offers[name][queue] += 1

    def left(self, leaving: Leaving) -> None:
        reason, key = leaving.departure.reason, (leaving.queue, leaving.name)
        self.run.changes[f"exits: {reason.name.lower()}"] += 1
        if not GROUNDS[reason].is_given(self, leaving):
            text = f"{leaving.name[:40]!r} leaves {leaving.queue} as {reason.name.lower()}"
            self._unasked.append(f"{text} at {self.run.world.now_ms} ms, without {GROUNDS[reason].who}")
        elif reason in DEAD_LETTER_EXITS and self._is_dead_letter_dropped(leaving):
            self._unasked.append(f"{leaving.name[:40]!r} of {leaving.queue} becomes no dead letter")
        self._exits[key].append(reason)
        for hook in self.on_exit:
            hook(leaving)
        if reason in EXITS_FROM_OUTBOX:
            self._letters[leaving.queue] -= 1
        elif leaving.departure.is_sent:
            self._letters[leaving.queue] += 1
            self._offers_when_sent.setdefault(key, self._offers[leaving.name].total())

    # -- the end ---------------------------------------------------------------------------------------

    def check(self) -> None:
        if self._unasked:
            raise Violation("unasked exit", self._unasked[0])
        history = self.run.history
        for message in history.confirmed:
            name = history.form % message
            for queue in history.targets[message]:
                if queue in self.run.undrained or (queue, message) in history.delivered:
                    continue
                if set(self._exits[queue, name]) - {Exit.REFUSED, Exit.SENT_BACK}:
                    continue
                if not self._requests.owners.get(queue):  # `ExclusiveQueues` knows which have outlived it
                    raise Violation("no exit", f"{message} of {queue} was confirmed, and has never left")

    # -- grounds ---------------------------------------------------------------------------------------

    def has_request(self, leaving: Leaving, request: Request) -> bool:
        return self._requests.has(request, leaving.queue, leaving.name)

    def has_argument(self, leaving: Leaving, *arguments: str) -> bool:
        return any(self._requests.values(leaving.queue, each) for each in arguments)

    def has_value(self, leaving: Leaving, argument: str, *values: object) -> bool:
        return any(each in values for each in self._requests.values(leaving.queue, argument))

    def is_acked(self, leaving: Leaving) -> bool:
        """A session acks by itself what goes at QoS 0, to a settled link of AMQP 1.0, or to a get with no-ack."""
        if self.has_request(leaving, Request.ACK) or self.has_request(leaving, Request.NO_ACK):
            return True
        if not leaving.queue.startswith("mqtt-"):
            return False
        is_retained_copy = REPLAY_ID_HEADER in (leaving.record.properties.headers or {})
        is_outdated = is_retained_copy and leaving.name in self._requests.replaced
        return is_outdated or leaving.name in self._requests.at_most_once

    def is_expired(self, leaving: Leaving) -> bool:
        lives_ms = self._requests.values(leaving.queue, "x-message-ttl")
        if leaving.name in self._requests.expirations_ms:
            lives_ms.append(self._requests.expirations_ms[leaving.name])
        return any(leaving.age_ms is None or life_ms <= leaving.age_ms for life_ms in lives_ms)

    def is_over_length(self, leaving: Leaving) -> bool:
        if self.has_value(leaving, "x-overflow", "reject-publish", "reject-publish-dlx"):
            return False
        is_too_long = any(
            each < leaving.held for each in self._requests.values(leaving.queue, "x-max-length")
        )
        return is_too_long or self.has_argument(leaving, "x-max-length-bytes")

    def is_over_delivery_limit(self, leaving: Leaving) -> bool:
        """MQTT forbids a shared subscription to give a delivery at QoS 2 to a second member."""
        if self.has_request(leaving, Request.HAND_OVER):
            return True
        return any(
            each <= leaving.returns for each in self._requests.values(leaving.queue, "x-delivery-limit")
        )

    def is_refused(self, leaving: Leaving) -> bool:
        is_refusing = self.has_value(leaving, "x-overflow", "reject-publish", "reject-publish-dlx")
        return is_refusing and self.has_argument(leaving, *LENGTH_LIMITS)

    def is_deleted(self, leaving: Leaving) -> bool:
        owners = self._requests.owners.get(leaving.queue, ())
        has_lost_owner = any(not socket.is_open or socket.is_ending for socket in owners)
        return self.has_request(leaving, Request.DELETE) or has_lost_owner or self._is_unused(leaving)

    def _is_unused(self, leaving: Leaving) -> bool:
        """Clocks may be wrong, so it is enough that the true time or that of the log has passed."""
        expiries_ms = self._requests.values(leaving.queue, "x-expires")
        used = self._requests.declared.get(leaving.queue)
        if used is None or not expiries_ms:
            return bool(expiries_ms)
        now = self._uptime.now()
        log_ms = now.times_ms[leaving.group] - used.times_ms.get(leaving.group, 0)
        return min(expiries_ms) <= max(now.true_ms - used.true_ms, log_ms)

    def is_duplicate(self, leaving: Leaving) -> bool:
        """The queue has stored the same message before, or was told to compare less."""
        unstored = sum(each in NOT_STORED for each in self._exits[leaving.queue, leaving.name])
        is_resend = self._offers[leaving.name][leaving.queue] > unstored + 1
        is_by_id = self.has_value(leaving, "x-dedup-by", "id") or leaving.version < Behaviour.RELEASE_1_3
        return is_resend or is_by_id or self.has_value(leaving, "x-message-deduplication", True)

    def is_forwarded(self, leaving: Leaving) -> bool:
        return self._offers[leaving.name].total() > self._offers_when_sent[leaving.queue, leaving.name]

    def is_discarded_on_purpose(self, leaving: Leaving) -> bool:
        is_asked = self.has_value(leaving, "x-dead-letter-strategy", "at-most-once")
        return is_asked or leaving.version < Behaviour.RELEASE_1_3

    def is_unroutable_on_purpose(self, leaving: Leaving) -> bool:
        """`History` notices the loss of a letter that had a binding, or that had to wait for its exchange."""
        names_exchange = any(self._requests.values(leaving.queue, "x-dead-letter-exchange"))
        is_like_a_publish = names_exchange and self._is_droppable(leaving)
        return is_like_a_publish or self.is_discarded_on_purpose(leaving) or self.is_deleted(leaving)

    def _is_droppable(self, leaving: Leaving) -> bool:
        """Whether a TTL or a length limit has made the letter, and its queue does not keep all."""
        keeps_all = self._requests.values(leaving.queue, "x-dead-letter-strategy") == ["at-least-once"]
        return not keeps_all and self._exits[leaving.queue, leaving.name][-1] in DROPPABLE_EXITS

    def is_at_waiting_bound(self, leaving: Leaving) -> bool:
        """No run comes near the bound in bytes."""
        return self._is_droppable(leaving) and self._letters[leaving.queue] >= waiting_letters.WAITING_MAX

    def is_in_cycle(self, leaving: Leaving) -> bool:
        """Only dead letter exchanges can lead a message back to a queue in which it has died."""
        return self.has_argument(leaving, "x-dead-letter-exchange") and not self.has_request(
            leaving, Request.REJECT
        )

    def is_abandoned(self, leaving: Leaving) -> bool:
        is_taken_away = self._requests.was_taken_away(leaving.queue, "x-dead-letter-exchange")
        return is_taken_away or self.has_request(leaving, Request.PURGE) or self.is_deleted(leaving)

    def _is_dead_letter_dropped(self, leaving: Leaving) -> bool:
        has_exchange = self.has_argument(leaving, "x-dead-letter-exchange")
        is_taken_away = self._requests.was_taken_away(leaving.queue, "x-dead-letter-exchange")
        return has_exchange and not is_taken_away and not leaving.departure.is_sent


class Ground(NamedTuple):
    """Who can ask for an exit, and the test of whether that has happened."""

    who: str
    is_given: Callable[[ExitChecks, Leaving], bool]


def _request(who: str, request: Request) -> Ground:
    return Ground(who, lambda checks, leaving: checks.has_request(leaving, request))


GROUNDS: dict[Exit, Ground] = {
    Exit.ACKED: Ground("an ack, no-ack, QoS 0 or a newer retained message", ExitChecks.is_acked),
    Exit.AUTO_ACKED: _request("a consumer with no-ack", Request.NO_ACK),
    Exit.REJECTED: _request("a reject without requeue", Request.REJECT),
    Exit.EXPIRED: Ground("an `x-message-ttl` or `expiration` that has passed", ExitChecks.is_expired),
    Exit.MAXLEN: Ground(
        "an `x-max-length` or `x-max-length-bytes` that is exceeded", ExitChecks.is_over_length
    ),
    Exit.DELIVERY_LIMIT: Ground(
        "an `x-delivery-limit` that is reached, or a shared subscription at QoS 2",
        ExitChecks.is_over_delivery_limit,
    ),
    Exit.REFUSED: Ground("`x-overflow`", ExitChecks.is_refused),
    Exit.SENT_BACK: Ground("`x-overflow`", ExitChecks.is_refused),
    Exit.DUPLICATE: Ground("a resend, `x-dedup-by` or `x-message-deduplication`", ExitChecks.is_duplicate),
    Exit.PURGED: _request("a purge", Request.PURGE),
    Exit.REMOVED: _request("an operator's removal", Request.REMOVE),
    Exit.MOVED: _request("an operator's move", Request.MOVE),
    Exit.REDRIVEN: _request("an operator's redrive", Request.MOVE),
    Exit.HANDED_OVER: _request("a shared subscription at QoS 2", Request.HAND_OVER),
    Exit.DELETED: Ground("a deletion, the end of an owner, or `x-expires` of disuse", ExitChecks.is_deleted),
    Exit.RETENTION: Ground(
        "`x-max-age` or `x-max-length-bytes`",
        lambda checks, leaving: checks.has_argument(leaving, "x-max-age", "x-max-length-bytes"),
    ),
    Exit.TRUNCATED: _request("an operator's truncation", Request.TRUNCATE),
    Exit.FORWARDED: Ground("its arrival at a target", ExitChecks.is_forwarded),
    Exit.TRANSFERRED: Ground("its arrival at the target of its move", ExitChecks.is_forwarded),
    Exit.TAKEN_BACK: _request("an operator's move", Request.MOVE),
    Exit.UNROUTABLE: Ground(
        "a TTL or a length limit, `x-dead-letter-strategy: at-most-once`, or the end of its queue",
        ExitChecks.is_unroutable_on_purpose,
    ),
    Exit.WAITING_LIMIT: Ground("the bound of the letters that wait", ExitChecks.is_at_waiting_bound),
    Exit.TARGET_REFUSED: Ground("`x-dead-letter-strategy: at-most-once`", ExitChecks.is_discarded_on_purpose),
    Exit.CYCLE: Ground("an `x-dead-letter-exchange` that leads back", ExitChecks.is_in_cycle),
    Exit.ABANDONED: Ground(
        "the removal of `x-dead-letter-exchange`, a purge or a deletion", ExitChecks.is_abandoned
    ),
    # The faults of the swarm always leave an intact replica, so there it is never allowed.
    Exit.UNREADABLE: Ground("damage to every replica", lambda *_: False),
    # Nor do the messages of a run fill any disk.
    Exit.EVICTED: Ground("waiting letters that fill the disk", lambda *_: False),
}
DEAD_LETTER_EXITS = (Exit.REJECTED, Exit.EXPIRED, Exit.MAXLEN, Exit.DELIVERY_LIMIT)


class _Shard(Reference):
    """To watch the acks of a replica would switch its fast paths off. So this machine applies the log once more."""

    def __init__(self, checks: ExitChecks, group: int) -> None:
        super().__init__(checks.run.cluster.first_version_of(group))
        _Watcher(checks, group, self._machine)

    def _keep(self, entry: Entry, effects: list[object]) -> None:
        """Nobody compares its effects."""


class _Watcher:
    """Tells the checks of each message that is offered to the queues of a machine, or leaves them."""

    def __init__(self, checks: ExitChecks, group: int, machine: QueueMachine) -> None:
        self._checks, self._group, self._machine = checks, group, machine
        self._entries: dict[int, bytes] = {}
        self._records: dict[tuple[int, int], list[Record]] = {}  # by log index and command offset
        self._arrivals_ms: dict[tuple[int, int], int] = {}  # likewise
        machine.watch_exits(self._on_exit, list(Exit))
        for kind, (since, handler) in machine._handlers.items():
            machine._handlers[kind] = (since, partial(self._apply, kind=kind, handler=handler))

    def _apply(
        self, meta: ApplyContext, data: bytes, body: int, end: int, *, kind: int, handler: Handler
    ) -> Steps[None] | None:
        self._entries[meta.index] = data
        if kind in publishing.ENQUEUE_KINDS:
            command = (meta.index, body - HEAD.size)
            self._arrivals_ms[command] = meta.ts
            _, _, uids = publishing.decode_enqueue(data, body, end)
            for queue in filter(None, map(self._checks.queue_name, uids)):
                for record in self._records_of(command):
                    self._checks.offered(queue, name_of(record.body))
        return handler(meta, data, body, end)

    def _records_of(self, command: tuple[int, int]) -> list[Record]:
        if command not in self._records:
            index, offset = command
            self._records[command] = list(_read_records(self._entries[index], offset))
        return self._records[command]

    def _on_exit(self, queue: Queue, departure: Departure) -> None:
        queue_name = self._checks.queue_name(queue.uid)
        if queue_name is None:
            return
        held = queue.held_count + departure.messages
        for run in (*departure.runs, *[run for block in departure.blocks for run in packed.unpack(block)]):
            command = (run[LOG_INDEX], run[OFFSET])
            age_ms = departure.ts - self._arrivals_ms[command] if command in self._arrivals_ms else None
            facts = (departure, self._group, age_ms, returns_of(run), held, self._machine.version)
            for record in self._records_of(command)[run[FIRST] : run[FIRST] + run[COUNT]]:
                self._checks.left(Leaving(queue_name, name_of(record.body), record, *facts))


def _read_records(data: bytes, command_offset: int) -> Iterator[Record]:
    offset, count = publishing.enqueue_layout(data, command_offset)
    for _ in range(count):
        record, offset = read_record(data, offset)
        yield record
