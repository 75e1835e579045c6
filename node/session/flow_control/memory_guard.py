"""The memory guard: whatever a client makes any node keep is charged here first, and refused when memory is short.

The memory alarm alone comes too late: a measurement takes a second to reach the other nodes, and in that time clients
can fill a node. So each node reports its room, and the charges of the last second count against it as not measured yet.
A request that finds the room used up in this way waits for the next measurement, or is refused if it cannot wait.

A new alarm is provisional until its node has freed its caches. A request that can wait is not refused before that.

During an alarm nothing grows, but for small reserves: consumers must be able to connect and to empty their queues.
What a connection has taken of them returns when it ends. One that does not consume must leave when others need that.
The last part of a reserve is not for a user who holds much of it, so that the consumers of others get in.

What consumers are assigned and what links hold can simply wait. It is elastic: it gets only the room that is spare, so
it causes no alarm.

Messages are on disk, and back-pressure bounds those on their way. So they are charged only if many queues multiply
them. Such a charge is paced: it counts for however long its command takes, and then as not measured yet.
"""

from collections import deque
from collections.abc import Generator, Hashable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Final, NamedTuple

from cluster.cluster_time import TICK_MS
from cluster.membership.failure_detector import REPORT_MS_MAX
from node.errors import ResourceError
from node.session.clients.connection import ClientConnection
from node.session.flow_control.budget import Budget
from node.session.flow_control.charges import AlarmPolicy, Charge
from node.session.flow_control.read_gate import ReadGate
from node.session.interfaces import HTTP_API
from node.session.pending_requests import NoReply, PendingRequests, Script, Signal, Task

UNMEASURED_TICKS: Final = 2 * REPORT_MS_MAX // TICK_MS
"""From a charge until a peer has applied it, measured its memory, and reported that."""
ACCOUNTS_PER_ROOM: Final = 2
"""Essential charges and the others each have half of a room, and a reserve."""
USUAL_REPLICAS: Final = 3
HEADROOM_RESERVES: Final = 4
"""So many times `Room.reserve_bytes` of a room are not spare: an alarm ends only below that."""
CONNECTION_SHARE_DIVISOR: Final = 4
"""One connection gets at most one of so many parts of a reserve."""
PROTECTED_SHARE_DIVISOR: Final = 8
"""One of so many parts of a reserve for consumers is only for the users within their share."""
IDLE_MS: Final = 2_000
"""A connection has so long to begin consuming before another may take its place in a reserve."""
EVICTION_SCAN_MAX: Final = 32
"""Connections that one request examines for that."""
REMEDY: Final = "consume or purge messages, delete queues or bindings, or close connections"


class Room(NamedTuple):
    """What a node can still keep for clients.

    Args:
        free_bytes: while there is no alarm. It reaches a little beyond the alarm, so that the alarm does begin.
        reserve_bytes: of each reserve, during an alarm.
    """

    free_bytes: int
    reserve_bytes: int

    @property
    def spare_bytes(self) -> int:
        """What can be taken without keeping an alarm from ending. It may be negative."""
        return self.free_bytes - HEADROOM_RESERVES * self.reserve_bytes

    @property
    def budget_bytes(self) -> int:
        """For messages on their way in, and the same for those on their way out. They take up to twice as much."""
        return max(self.free_bytes // 4, self.reserve_bytes)

    def unstored_bytes_max(self, nodes: int) -> int:
        """For the messages of this node's own publishers. It also holds those of the nodes whose replicas it has."""
        sources = min(nodes, USUAL_REPLICAS)
        return min(self.budget_bytes, max(self.free_bytes // 2, self.reserve_bytes) // sources)


UNMEASURED_ROOM: Final = Room(1 << 50, 8 << 20)


@dataclass(slots=True, eq=False, repr=False)
class _Account:
    """The charges of one kind against one room, which so many `nodes` spend at the same time."""

    is_shared: bool
    is_settled: bool = True  # all its charges are measured, and nothing is reserved: time changes nothing
    room: Room = UNMEASURED_ROOM
    nodes: int = 1
    is_low: bool = False
    is_paced: bool = False
    unmeasured_bytes: int = 0
    # Its share of each tick, newest last.
    _spent_bytes_by_tick: deque[int] = field(default_factory=lambda: deque([0] * UNMEASURED_TICKS))
    # By connection, or by the key of what outlasts one.
    reserved: Budget[Hashable] = field(default_factory=lambda: Budget(0, ()))
    held: dict[ClientConnection, int] = field(default_factory=dict)  # since when each has a part of it
    measured: Signal = field(default_factory=Signal)  # it resumes one script at a time, while there is room

    @property
    def is_spent(self) -> bool:
        """Whether the next charge must wait for a measurement. The last one may have overdrawn the account."""
        left_bytes = self.room.free_bytes - self.unmeasured_bytes * self.nodes * ACCOUNTS_PER_ROOM
        return left_bytes <= 0 if self.is_paced else left_bytes < 0 and not self.is_low

    @property
    def must_wait(self) -> bool:
        """Whether it is spent, or earlier charges still wait."""
        return not self.is_low and (self.is_spent or bool(self.measured.waits))

    def available_bytes(self, *, is_urgent: bool) -> int:
        if is_urgent:
            return self.room.free_bytes
        return 0 if self.is_low else self.room.spare_bytes

    def spend(self, size_bytes: int) -> None:
        self.unmeasured_bytes += size_bytes
        self._spent_bytes_by_tick[-1] += size_bytes
        self.is_settled = False

    def reserve(self, session: ClientConnection, charge: Charge) -> bool:
        now_ms, reserve_bytes = session.node.now_ms(), self.room.reserve_bytes
        reserved, size_bytes = self.reserved, charge.size_bytes
        if (reserved.held_by(session) + size_bytes) * CONNECTION_SHARE_DIVISOR > reserve_bytes:
            return False
        reserved.bytes_max = reserve_bytes // self.nodes
        bytes_max = reserved.bytes_max - size_bytes
        if charge.need is AlarmPolicy.ESSENTIAL:
            if session.user and not reserved.is_within_share(session, size_bytes):
                bytes_max -= reserved.bytes_max // PROTECTED_SHARE_DIVISOR
            if reserved.size_bytes > bytes_max:
                self._evict_idle(session, bytes_max, now_ms)
        if reserved.size_bytes > bytes_max:
            return False
        self.held.setdefault(session, now_ms)
        self.is_settled = False
        reserved.add(session, session, size_bytes)
        return True

    def _evict_idle(self, asking: ClientConnection, bytes_max: int, now_ms: int) -> None:
        for session, since_ms in list(islice(self.held.items(), EVICTION_SCAN_MAX)):
            if self.reserved.size_bytes <= bytes_max:
                return
            if session is asking or session.consumes:
                self.held[session] = self.held.pop(session)  # the next search begins with others
            elif now_ms - since_ms >= IDLE_MS:
                session.fail(ResourceError(f"low on memory: consumers go first; {REMEDY}"))

    def release(self, session: ClientConnection, size_bytes: int) -> int:
        """Returns how much of that the connection had reserved."""
        if session not in self.held:
            return 0
        size_bytes = min(size_bytes, self.reserved.held_by(session))
        self.reserved.add(session, session, -size_bytes)
        return size_bytes

    def tick(self, *, is_low: bool) -> None:
        self.is_low = is_low
        if (self.held or self.reserved.holders) and not is_low:
            self.held, self.reserved = {}, Budget(0, ())
        if any(self._spent_bytes_by_tick):
            self._spent_bytes_by_tick.append(0)
            self.unmeasured_bytes -= self._spent_bytes_by_tick.popleft()
        self.is_settled = not (self.held or self.reserved.holders or any(self._spent_bytes_by_tick))
        while self.measured.waits and not self.is_spent:
            self.measured.fire_first()


class MemoryGuard:
    """Each method that may refuse a charge returns the reason for the client; "": it is admitted.

    Essential charges have accounts of their own, so that a client that declares in bulk keeps nobody from connecting.

    Attributes:
        own_room: as last measured.
        has_local_alarm: this node's own alarm.
        has_any_alarm: that of any node, each of which stores all queues and bindings.
        is_alarm_provisional: each node that has the alarm may yet end it by itself.
        is_recovering_from_oom: the node's last process ran out of memory, so links, backfills and stream readers wait.
        alarm_ended: fires when no node has the alarm any more.
    """

    __slots__ = (
        "_accounts",
        "_accounts_by_kind",
        "_alarm_decided",
        "_are_rooms_provisional",
        "_gate",
        "_paused",
        "_requests",
        "alarm_ended",
        "has_any_alarm",
        "has_local_alarm",
        "is_alarm_provisional",
        "is_recovering_from_oom",
        "own_room",
    )

    def __init__(self, gate: ReadGate, requests: PendingRequests) -> None:
        self._gate = gate
        self._requests = requests
        self.has_local_alarm = self.has_any_alarm = self.is_recovering_from_oom = False
        self.own_room = UNMEASURED_ROOM
        self.alarm_ended = Signal()
        # The rooms follow the end of a provisional alarm only with this node's next measurement.
        self.is_alarm_provisional = self._are_rooms_provisional = False
        self._alarm_decided = Signal()
        self._paused: set[ClientConnection] = set()
        needs = (AlarmPolicy.ESSENTIAL, AlarmPolicy.GROWTH, AlarmPolicy.ELASTIC)
        self._accounts_by_kind = {
            (each, need): _Account(is_shared=each) for each in (False, True) for need in needs
        }
        self._accounts_by_kind[True, AlarmPolicy.PACED] = _Account(is_shared=True, is_paced=True)
        self._accounts_by_kind[True, AlarmPolicy.CREATION] = _Account(is_shared=True, is_paced=True)
        self._accounts_by_kind[True, AlarmPolicy.BACKGROUND] = _Account(is_shared=True)
        self._accounts_by_kind[True, AlarmPolicy.LASTING] = _Account(is_shared=True)
        self._accounts = list(self._accounts_by_kind.values())
        self._accounts_by_kind |= {
            (each, AlarmPolicy.OPTIONAL): self._accounts_by_kind[each, AlarmPolicy.GROWTH]
            for each in (False, True)
        }

    # For the node

    def set_headroom(self, own: Room, of_peers: list[Room]) -> None:
        self.own_room, rooms = own, [own, *of_peers]
        self._are_rooms_provisional = self.is_alarm_provisional
        least = Room(*map(min, zip(*rooms, strict=True)))
        for account in self._accounts:
            account.room, account.nodes = (least, len(rooms)) if account.is_shared else (own, 1)

    @property
    def is_busy(self) -> bool:
        """Whether `tick` has anything to do."""
        for account in self._accounts:
            if not account.is_settled or account.measured.waits:
                return True
        return bool(self._alarm_decided.waits)

    def tick(self) -> None:
        for account in self._accounts:
            if not account.is_settled or account.measured.waits:
                account.tick(is_low=self._is_low(is_shared=account.is_shared))
        if self._alarm_decided.waits and not self._is_undecided():
            self._alarm_decided.fire()

    def _is_undecided(self) -> bool:
        return self.is_alarm_provisional or self._are_rooms_provisional

    # For the sessions

    def take(self, session: ClientConnection | None, charge: Charge) -> str:
        """Charge a request that cannot wait. Without a session, the request is an operator's."""
        account = self._account(charge)
        if charge.need is AlarmPolicy.ESSENTIAL and (session is None or session.kind is HTTP_API):
            if session is None:
                account.spend(charge.size_bytes)
            return ""  # the HTTP API must work
        if not account.is_low:
            if account.is_spent or charge.size_bytes > account.room.free_bytes:
                return f"low on memory: no room for a new {charge.what} now; try again, or {REMEDY}"
            account.spend(charge.size_bytes)
            return ""
        has_reserve = charge.need is not AlarmPolicy.GROWTH
        if has_reserve and session and not session.ended and account.reserve(session, charge):
            return ""
        return f"low on memory: no new {charge.what} until the memory alarm ends; {REMEDY}"

    def take_spare(self, session: ClientConnection, charge: Charge, used_bytes: int) -> str:
        """Like `take`, for what only publishing frees. It must not cause the alarm, which would block that for good.

        Its `used_bytes` are in memory already, so they correct the last measurement, and the next one includes them.
        """
        account = self._account(charge)
        if account.is_low:
            return self.take(session, charge)
        if used_bytes > account.available_bytes(is_urgent=False):
            return f"low on memory: no room for a new {charge.what} now; try again, or {REMEDY}"
        account.room = account.room._replace(free_bytes=account.room.free_bytes - used_bytes)
        return ""

    def admit(self, script: Task, charge: Charge) -> Generator[None, Any, str]:
        """Charge the running request of a script, after those that wait for a measurement already."""
        while True:
            account = self._account(charge)
            if account.must_wait:
                yield from script.wait(account.measured)
            refusal = self.take(script.session, charge)
            if not (refusal and self._is_undecided()):
                return refusal
            yield from script.wait(self._alarm_decided)

    def pace(self, session: ClientConnection, charge: Charge) -> None:
        """Charge what a publisher has sent already. If that was too much, its socket is not read for a while."""
        account = self._account(charge)
        account.spend(charge.size_bytes)
        if account.must_wait and session not in self._paused:
            self._requests.run(self._pause, session, charge, session=session)

    def _pause(self, task: Task, session: ClientConnection, charge: Charge) -> Script:
        end_pause = self._gate.pace(session)
        self._paused.add(session)
        try:
            yield from task.wait(self._account(charge).measured)
        finally:
            self._paused.remove(session)
            end_pause()

    def await_alarm_end(self, task: Task, charge: Charge) -> Script:
        """Wait until no alarm concerns a charge. Raises NoReply if the script's connection ends first."""
        while self.is_low(charge):
            if task.session is not None and task.session.ended:
                raise NoReply(is_expired=False)
            yield from task.wait(self.alarm_ended)

    def is_low(self, charge: Charge) -> bool:
        """Whether an alarm concerns it."""
        return self._is_low(is_shared=charge.is_shared)

    def release(self, session: ClientConnection, charge: Charge) -> None:
        """The connection has given up what it was charged for."""
        self._account(charge).release(session, charge.size_bytes)

    def keep_reserved(self, session: ClientConnection, charge: Charge, key: Hashable) -> None:
        """A charge may outlast its connection. So it stays reserved until `replace`, or the alarm's end."""
        account = self._account(charge)
        account.reserved.add(key, session, account.release(session, charge.size_bytes))

    def replace(self, charge: Charge, key: Hashable) -> None:
        """A new request takes the place of what was left behind under this key."""
        self._account(charge).reserved.remove(key)

    def remove(self, session: ClientConnection) -> None:
        for account in self._accounts:
            if account.held.pop(session, None) is not None:
                account.reserved.remove(session)

    # For paced charges

    def has_room(self, charge: Charge) -> bool:
        """Whether one may begin. It may overdraw the account, so cut it, or ask `can_fit`."""
        return not self._account(charge).is_spent

    def can_fit(self, charge: Charge) -> bool:
        """Whether the room would take it, even from all nodes at once."""
        account = self._account(charge)
        return charge.size_bytes * account.nodes <= account.room.free_bytes

    def room_signal(self, charge: Charge) -> Signal:
        """It resumes scripts in their order, for as long as there is room."""
        return self._account(charge).measured

    def begin(self, charge: Charge) -> None:
        """Its command is submitted, and no measurement shows it before `end`."""
        self._account(charge).unmeasured_bytes += charge.size_bytes

    def end(self, charge: Charge) -> None:
        if charge.size_bytes:
            self._account(charge).unmeasured_bytes -= charge.size_bytes
            self.spend(charge)

    @contextmanager
    def in_flight(self, charge: Charge) -> Iterator[None]:
        self.begin(charge)
        try:
            yield
        finally:
            self.end(charge)

    # For elastic charges

    def available(self, charge: Charge, *, is_urgent: bool = False) -> int:
        """How many of them there is room for now. What `is_urgent` frees memory later, and may use the whole room."""
        account = self._account(charge)
        share_bytes = account.available_bytes(is_urgent=is_urgent) // (account.nodes * ACCOUNTS_PER_ROOM)
        return max((share_bytes - max(account.unmeasured_bytes, 0)) // charge.size_bytes, 0)

    def spare_bytes(self, charge: Charge) -> int:
        """All that will be `available` by and by, if nothing else grows."""
        return self._account(charge).available_bytes(is_urgent=False)

    def reserved(self, charge: Charge) -> int:
        """How many of them there may be in all when there is no room, so that work goes on."""
        account = self._account(charge)
        return account.room.reserve_bytes // account.nodes // charge.size_bytes

    def spend(self, charge: Charge) -> None:
        """Count what was found `available`, or has been taken already. A negative size returns it."""
        self._account(charge).spend(charge.size_bytes)

    def is_exhausted(self, charge: Charge, *, is_urgent: bool) -> bool:
        """Whether the last measurement has found nothing `available`, so that the next one will hardly help."""
        return self._account(charge).available_bytes(is_urgent=is_urgent) <= 0

    def is_measured(self, charge: Charge) -> bool:
        """Whether the last measurement covers all that was spent."""
        return self._account(charge).unmeasured_bytes <= 0

    def _account(self, charge: Charge) -> _Account:
        account = self._accounts_by_kind[charge.is_shared, charge.need]
        account.is_low = self._is_low(is_shared=charge.is_shared)
        return account

    def _is_low(self, *, is_shared: bool) -> bool:
        return self.has_any_alarm if is_shared else self.has_local_alarm
