"""A cluster in one process: virtual time, a heap of actions, links and disks that fail on demand.

Nothing here is a re-implementation: nodes are `node.core.NodeCore` (or anything with the same methods), disks
implement the store's interface, links carry the real envelopes. The same seed gives the same run.
"""

import heapq
import random
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Protocol

from cluster.cluster_time import SLEW_DIVISOR
from cluster.interfaces import DamagedRow
from cluster.replication.envelope import Envelope, RelayFrame, SnapshotPart
from cluster.replication.version import FIRST, UnsupportedVersion, incompatibility
from cluster.transport.send_queue import NOTE_TYPES
from tests.sim.disk import Disk
from tests.sim.trace import LINES_KEPT, Line

TICK_MS = 50
SLEW_MS = TICK_MS // SLEW_DIVISOR
"""So much a process comes closer to the wall clock in a tick: see cluster.driver."""
START_MS = 1_700_000_000_000


class Process(Protocol):
    """A running node, as the world drives it."""

    def receive(self, envelope: Envelope) -> None: ...
    def tick(self, now_ms: int) -> bool | None:
        """True: it rests. Only such a process needs the next three methods."""

    def set_clock(self, now_ms: int) -> None: ...
    def plan_tick(self, now_ms: int, *, may_sleep: bool) -> int: ...
    def has_pending_work(self) -> bool: ...
    def broadcast_if_stalled(self, now_ms: int) -> bool: ...
    def flush(self, now_ms: int) -> Any: ...
    def persisted(self, number: int, late_turns: Mapping[int, int]) -> None: ...
    def peer_up(self, node: int, boot: int, version: int, holds_upgrade: bool = False) -> None: ...
    def peer_down(self, node: int, *, refused: bool) -> None: ...


@dataclass(slots=True)
class LinkRules:
    """How a directed link behaves now.

    Args:
        delay_ms: bounds of the delay of an envelope, drawn for each.
        loss, double: probability per envelope, in percent.
        cut: nothing passes.
        bytes_max: larger envelopes vanish (a network that loses large packets); None: no limit.
        is_ordered: envelopes of one connection never overtake each other.
    """

    delay_ms: tuple[int, int] = (0, 3)
    loss: int = 0
    double: int = 0
    cut: bool = False
    bytes_max: int | None = None
    is_ordered: bool = True


@dataclass(slots=True)
class SimNode:
    """A node's machine: its disk stays, its process comes and goes."""

    id: int
    disk: Disk
    boot: int = 0
    process: Process | None = None
    paused: bool = False
    wall_ms: int = 0  # what its wall clock shows, against the world's time
    clock_ms: int = 0  # what the process goes by: the wall clock at its start, which it follows slowly since
    sync_ms: tuple[int, int] = (0, 5)
    sync_fails: bool = False  # the next one will
    is_disk_stalled: bool = False  # no sync ends
    version: int = FIRST  # the newest one that the program on it knows
    holds_upgrade: bool = False  # its setting, which a process reads at its start
    last_words: str = ""  # of the last process that was older than the data
    reached: Callable[[], int] = lambda: 0  # the highest version that a group of its process has come to
    doom: int | None = (
        None  # the process ends in its next turn, after so many of its writes, sends and outputs
    )
    tick_due_ms: int = 0  # by the clock of the process: it has no tick before
    is_asleep: bool = False
    turn_ms: Callable[[], int] = int  # how long a turn has taken that leaves more to do
    flush_planned: bool = False
    syncing: bool = False
    inbox: list[Callable[[], None]] = field(default_factory=list)  # what came while it stood still
    links_up: set[int] = field(default_factory=set)


class World:
    """Nodes, links, time. `now_ms` is the world's time; nodes may see it shifted.

    Attributes:
        nodes: the machines in service. `machines` also has those that are retired.
        dials: whether a running node tries to connect to another.
        handshake: an attempt has reached the other node; whether both accept the link.
    """

    def __init__(self, seed: int, nodes: int, start: Callable[[World, SimNode], Process]) -> None:
        """Args: start: makes the process of a node from its disk; called at each start."""
        self.random = random.Random(seed)
        self.now_ms = START_MS
        self.nodes = {node: SimNode(node, Disk()) for node in range(1, nodes + 1)}
        self.machines = dict(self.nodes)
        self.dials: Callable[[SimNode, SimNode], bool] = lambda *_: True
        self.handshake: Callable[[SimNode, SimNode], bool] = lambda *_: True
        self.rules = {(a, b): LinkRules() for a in self.nodes for b in self.nodes if a != b}
        self.deaf: set[int] = set()  # these get nothing from machines that are added either
        self.mute: set[int] = set()
        self.relay_trouble = 0  # percent of the relay's frames and notes that are lost or late, on any link
        self.steps = 0
        self.touched: dict[int, SimNode] = {}  # nodes that this step has done something to
        self.on_step: list[Callable[[], None]] = []
        self.on_flush: list[Callable[[SimNode, Any], None]] = []  # before anything of the turn is carried out
        self.on_turn: list[Callable[[SimNode, Any], None]] = []
        self.on_send: list[Callable[[SimNode, Envelope], None]] = []
        self.on_receive: list[Callable[[SimNode, Envelope], None]] = []  # before the process has it
        self.on_crash: list[Callable[[SimNode], None]] = []
        self.damaged: set[tuple[int, int]] = (
            set()
        )  # (group, index) of every entry whose row was damaged somewhere
        self.on_damage: Callable[[SimNode], None] = lambda _: None  # the store cannot be trusted any more
        self.label = ""  # in a trace that two worlds share
        self.trace: deque[Line] = deque(maxlen=LINES_KEPT)
        self._start = start
        self._heap: list[tuple[int, int, Callable[[], None]]] = []
        self._sequence = 0
        self._arrivals: dict[tuple[int, int], int] = {}  # (source, target): when the last envelope arrives
        self._breaking: set[tuple[int, int]] = set()  # links whose loss their node has yet to notice

    # -- time ------------------------------------------------------------------------------------------

    def after(self, delay_ms: int, action: Callable[[], None]) -> None:
        """Do something later; actions of one instant run in the order in which they were planned."""
        self._sequence += 1
        heapq.heappush(self._heap, (self.now_ms + delay_ms, self._sequence, action))

    def run(self, *, steps: int | None = None, until_ms: int | None = None) -> None:
        """Run that many actions, or up to a time."""
        done = 0
        self._look_at_sleepers()
        heap, checks, touched = self._heap, self.on_step, self.touched
        while heap and (steps is None or done < steps):
            if until_ms is not None and heap[0][0] > until_ms:
                break
            at, _, action = heapq.heappop(heap)
            if at > self.now_ms:  # noqa: PLR1730 - it saves a call in each step
                self.now_ms = at
            action()
            done += 1
            self.steps += 1
            for check in checks:
                check()
            touched.clear()
        if until_ms is not None:
            self.now_ms = max(self.now_ms, until_ms)
            self._look_at_sleepers()

    def _look_at_sleepers(self) -> None:
        """Between two runs, a test reads and changes processes directly. It finds their clocks set."""
        for sim in self.nodes.values():
            if sim.is_asleep and sim.process is not None and not sim.paused:
                self._plan_tick(sim)
                if sim.process.has_pending_work():
                    self.wake(sim)

    def _draw(self, low: int, high: int) -> int:
        """The number that `randint` would give, without its layers of calls: each envelope needs three."""
        count = high - low + 1
        while (drawn := self.random.getrandbits(count.bit_length())) >= count:
            pass
        return low + drawn

    def note(self, who: str, what: str, *values: Any) -> None:
        """One line of the trace; values are put into words only if somebody reads it."""
        self.trace.append((self.steps, self.now_ms - START_MS, self.label + who, what, values))

    # -- processes -------------------------------------------------------------------------------------

    def add(self, node: int) -> SimNode:
        """Put a machine into service: a retired one with its old disk, or else a blank one."""
        sim = self.nodes[node] = self.machines.setdefault(node, SimNode(node, Disk()))
        for other in self.machines.keys() - {node}:
            self.rules.setdefault((node, other), LinkRules(cut=other in self.deaf))
            self.rules.setdefault((other, node), LinkRules(cut=other in self.mute))
        return sim

    def retire(self, node: int) -> None:
        """Switch a machine off, and take it out of service."""
        self.crash(node)
        self.note(f"n{node}", "retired")
        del self.nodes[node]

    def start(self, node: int) -> None:
        """Start a node's process from what its disk holds."""
        sim = self.nodes[node]
        assert sim.process is None
        sim.boot = self.next_boot(sim)
        sim.clock_ms = sim.wall_ms
        sim.paused = sim.flush_planned = sim.syncing = sim.sync_fails = False
        sim.doom, sim.tick_due_ms, sim.is_asleep = None, 0, False
        sim.inbox.clear()
        sim.links_up.clear()
        self.touched[node] = sim
        self.note(f"n{node}", "start", "boot", sim.boot - START_MS)
        try:
            sim.process = self._start(self, sim)
        except UnsupportedVersion as error:
            self._too_old(sim, error)
            return
        boot = sim.boot
        self.after(self.random.randint(1, TICK_MS), partial(self._tick, sim, boot))
        for other in self.nodes:
            if other != node:
                self.plan_connect(node, other)
                self.plan_connect(other, node)
        self.wake(sim)

    def _too_old(self, sim: SimNode, error: UnsupportedVersion) -> None:
        """The program is older than the data on the disk, and ends."""
        self.note(f"n{sim.id}", "stops", error)
        sim.last_words = str(error)

    def next_boot(self, sim: SimNode) -> int:
        """The boot epoch of a process that is about to start, higher than any before it on this disk."""
        return max(sim.boot + 1, self.now_ms)

    def crash(self, node: int, kept: int | None = None) -> None:
        """The process ends; of the turns in flight `kept` (drawn if None) had reached the disk."""
        sim = self.machines[node]
        if sim.process is None:
            return
        in_flight = len(sim.disk.in_flight)
        count = self.random.randint(0, in_flight) if kept is None else min(kept, in_flight)
        self.touched[node] = sim
        self.note(f"n{node}", "crash", count, "of", in_flight, "turns kept")
        sim.process = None
        sim.disk.crash(count)
        for hook in self.on_crash:
            hook(sim)
        for other in self.nodes.values():
            if other.id != node and node in other.links_up:
                self._plan_lost(other, node, refused=not self.rules[(other.id, node)].cut)

    def _plan_lost(self, sim: SimNode, peer: int, *, refused: bool) -> None:
        boot = sim.boot
        lost = self.machines[peer].boot

        self._breaking.add((sim.id, peer))

        def lose() -> None:
            self._breaking.discard((sim.id, peer))
            if sim.process is not None and sim.boot == boot and peer in sim.links_up:
                sim.links_up.discard(peer)
                gone = refused and self.machines[peer].process is None and self.machines[peer].boot == lost
                self.note(f"n{sim.id}", "link down", f"n{peer}", "refused" if gone else "")
                self.touched[sim.id] = sim
                self.rouse(sim)
                sim.process.peer_down(peer, refused=gone)
                self.wake(sim)

        self.after(self.random.randint(0, 5), lose)

    def plan_connect(self, node: int, peer: int) -> None:
        """The node dials its peer soon, and again for as long as something is in the way."""
        self.after(self.random.randint(1, 20), lambda: self._connect(node, peer))

    def _connect(self, node: int, peer: int) -> None:
        sim, other = self.machines[node], self.machines[peer]
        if (node, peer) in self._breaking:
            self.plan_connect(node, peer)
            return
        if sim.process is None or peer in sim.links_up or other.process is None or not self.dials(sim, other):
            return
        if incompatibility(sim.version, other.reached()) or incompatibility(other.version, sim.reached()):
            return
        if self.rules[(node, peer)].cut or self.rules[(peer, node)].cut or sim.paused or other.paused:
            self.plan_connect(node, peer)
            return
        if not self.handshake(sim, other):
            self.note(f"n{node}", "rejected by", f"n{peer}")
            return
        sim.links_up.add(peer)
        self._arrivals.pop((node, peer), None)  # what an earlier connection left behind may come later
        self.note(f"n{node}", "link up", f"n{peer}")
        self.touched[node] = sim
        self.rouse(sim)
        sim.process.peer_up(peer, other.boot, other.version, other.holds_upgrade)
        self.wake(sim)

    def pause(self, node: int) -> None:
        """The process stands still, and finds its messages when it goes on."""
        self.note(f"n{node}", "pause")
        self.machines[node].paused = True

    def resume(self, node: int) -> None:
        """It goes on."""
        sim = self.machines[node]
        if not sim.paused:
            return
        self.note(f"n{node}", "go on")
        sim.paused = False
        inbox, sim.inbox = sim.inbox, []
        for action in inbox:
            if sim.process is not None:
                action()
        self.wake(sim)
        if sim.disk.has_unsynced and not sim.syncing:
            self._plan_sync(sim)

    def _tick(self, sim: SimNode, boot: int) -> None:
        if sim.process is None or sim.boot != boot:
            return
        if not sim.paused and sim.clock_ms != sim.wall_ms:
            sim.clock_ms += max(-SLEW_MS, min(sim.wall_ms - sim.clock_ms, SLEW_MS))
        now_ms = self.now_ms + sim.clock_ms
        if not sim.paused and now_ms >= sim.tick_due_ms - TICK_MS // 2:
            self.touched[sim.id] = sim
            sim.tick_due_ms, sim.is_asleep = 0, False
            try:
                is_idle_tick = sim.process.tick(now_ms)
            except DamagedRow:
                self.note(f"n{sim.id}", "needs a row that no other has")
                self.on_damage(sim)
                return
            sim.process.broadcast_if_stalled(now_ms)
            self._plan_flush(sim)
            if is_idle_tick:
                self._plan_tick(sim)
        self.after(TICK_MS, partial(self._tick, sim, boot))

    def _plan_tick(self, sim: SimNode, *, may_sleep: bool = True) -> None:
        assert sim.process is not None
        now_ms = self.now_ms + sim.clock_ms
        sim.tick_due_ms = sim.process.plan_tick(now_ms, may_sleep=may_sleep)
        sim.is_asleep = sim.tick_due_ms - now_ms > TICK_MS

    def rouse(self, sim: SimNode) -> None:
        """See `Driver.rouse`."""
        if sim.is_asleep and sim.process is not None and not sim.paused:
            self._plan_tick(sim, may_sleep=False)

    def wake(self, sim: SimNode, delay_ms: int = 0) -> None:
        """The node has something to do: a turn soon."""
        if sim.is_asleep:
            self.rouse(sim)
        self._plan_flush(sim, delay_ms)

    def _plan_flush(self, sim: SimNode, delay_ms: int = 0) -> None:
        if not sim.flush_planned and sim.process is not None:
            sim.flush_planned = True
            self.after(delay_ms, partial(self._flush, sim, sim.boot))

    def _flush(self, sim: SimNode, boot: int) -> None:
        if sim.process is None or sim.boot != boot:
            return
        sim.flush_planned = False
        if sim.paused:
            return
        self.touched[sim.id] = sim
        try:
            turn = sim.process.flush(self.now_ms + sim.clock_ms)
        except UnsupportedVersion as error:
            self.crash(sim.id)
            self._too_old(sim, error)
            return
        if turn.writes or turn.envelopes:
            self.note(f"n{sim.id}", "turn", turn)
        for hook in self.on_flush:
            hook(sim, turn)
        self.carry_out(sim, turn)
        if turn.more and sim.process is not None:
            self.wake(sim, sim.turn_ms())
        if sim.is_asleep and sim.process is not None:
            self._plan_tick(sim)

    def carry_out(self, sim: SimNode, turn: Any) -> None:
        """Do what a turn says, as a node's shell does; a doomed process gets only so far."""
        left = sim.doom
        if left == 0:
            self.crash(sim.id)
            return
        for peer in sorted(turn.envelopes):
            if left is not None:
                left -= 1
                if left == 0:
                    self.crash(sim.id)
                    return
            self._send(sim, peer, turn.envelopes[peer])
        if turn.writes:
            sim.disk.submit(turn.number, turn.writes)
            if not sim.syncing:
                self._plan_sync(sim)
        if left is not None:
            self.crash(sim.id)
            return
        for hook in self.on_turn:
            hook(sim, turn)

    # -- disks -----------------------------------------------------------------------------------------

    def _plan_sync(self, sim: SimNode) -> None:
        sim.syncing = True
        boot = sim.boot
        count = len(sim.disk.in_flight)

        def sync() -> None:
            if sim.process is None or sim.boot != boot:
                return
            sim.syncing = False
            if sim.paused or sim.is_disk_stalled:
                return
            self.touched[sim.id] = sim
            if sim.sync_fails:
                sim.sync_fails = False
                self.sync_failed(sim, count)
                return
            self.synced(sim, sim.disk.sync(count))

        self.after(self._draw(*sim.sync_ms), sync)

    def stall_disk(self, node: int, *, is_stalled: bool = True) -> None:
        """The disk finishes no write, or goes on. The process runs all the while."""
        sim = self.machines[node]
        self.note(f"n{node}", "disk stalls" if is_stalled else "disk goes on")
        sim.is_disk_stalled = is_stalled
        if not is_stalled and sim.process is not None and sim.disk.has_unsynced and not sim.syncing:
            self._plan_sync(sim)

    def synced(self, sim: SimNode, number: int) -> None:
        """The turns up to `number` are durable, as far as the process knows."""
        self.note(f"n{sim.id}", "synced", number)
        assert sim.process is not None
        sim.process.persisted(number, sim.disk.late_turns())
        self.wake(sim)
        if sim.disk.has_unsynced:
            self._plan_sync(sim)

    def sync_failed(self, sim: SimNode, count: int) -> None:
        """The disk could not make `count` turns durable: nobody knows what it holds, and the process ends."""
        self.note(f"n{sim.id}", "sync failed", count, "turns")
        self.crash(sim.id)

    # -- links -----------------------------------------------------------------------------------------

    def _send(self, sim: SimNode, peer: int, envelope: Envelope) -> None:
        for hook in self.on_send:
            hook(sim, envelope)
        if peer not in sim.links_up:
            return
        rules = self.rules[(sim.id, peer)]
        if rules.cut or self._draw(0, 99) < rules.loss:
            return
        if rules.bytes_max is not None and size_of(envelope) > rules.bytes_max:
            return
        if self.relay_trouble and envelope.peer_messages:
            envelope = self._hold_back_relayed(sim.id, peer, envelope)
        copies = 2 if self._draw(0, 99) < rules.double else 1
        for _ in range(copies):
            at_ms = self.now_ms + self._draw(*rules.delay_ms)
            if rules.is_ordered:
                at_ms = max(at_ms, self._arrivals.get((sim.id, peer), 0))
                self._arrivals[sim.id, peer] = at_ms
            self.after(at_ms - self.now_ms, partial(self._arrive, sim.id, peer, envelope))

    def _hold_back_relayed(self, source: int, target: int, envelope: Envelope) -> Envelope:
        """A bad link stops Raft too, and then there is little to relay. This hits the relay alone."""
        held = [message for message in envelope.peer_messages if type(message) in (RelayFrame, *NOTE_TYPES)]
        if not held or self._draw(0, 99) >= self.relay_trouble:
            return envelope
        if delay_ms := self.random.choice((0, 3, 10, 30, 200)):
            late = replace(envelope, messages=[], batches=[], expects=[], peer_messages=held)
            self.after(delay_ms, lambda: self._arrive(source, target, late))
        return replace(
            envelope,
            peer_messages=[
                message for message in envelope.peer_messages if type(message) not in map(type, held)
            ],
        )

    def _arrive(self, source: int, target: int, envelope: Envelope) -> None:
        sim = self.machines[target]
        if sim.process is None or self.rules[(source, target)].cut:
            return
        if sim.paused:
            sim.inbox.append(lambda: self._arrive(source, target, envelope))
            return
        self.note(f"n{target}", "receive", f"n{source}", envelope)
        self.touched[target] = sim
        for hook in self.on_receive:
            hook(sim, envelope)
        if sim.is_asleep:
            sim.process.set_clock(self.now_ms + sim.clock_ms)
        sim.process.receive(envelope)
        self._plan_flush(sim)

    def cut(self, source: int, target: int) -> None:
        """Nothing passes from source to target; both notice only by silence."""
        self.note(f"n{source}", "cut", f"n{target}")
        self.rules[(source, target)].cut = True

    def isolate(self, node: int, *, is_deaf: bool = True, is_mute: bool = True) -> None:
        """Cut all links of a node, in one direction or both."""
        for other in self.machines:
            if other != node and is_mute:
                self.cut(node, other)
            if other != node and is_deaf:
                self.cut(other, node)
        self.deaf |= {node} if is_deaf else set()
        self.mute |= {node} if is_mute else set()

    def reconnect(self, node: int) -> None:
        """All links of a node work as new."""
        self.deaf.discard(node)
        self.mute.discard(node)
        for other in self.machines:
            if other != node:
                self.rules[(node, other)] = LinkRules()
                self.rules[(other, node)] = LinkRules()
                self.break_link(node, other)

    def break_link(self, source: int, target: int) -> None:
        """The connection between two nodes breaks; it is made again when nothing is cut."""
        self.note(f"n{source}", "break", f"n{target}")
        for a, b in ((source, target), (target, source)):
            self._plan_lost(self.machines[a], b, refused=False)
            self.after(10, lambda a=a, b=b: self.plan_connect(a, b))  # type: ignore[misc]

    def refuse(self, source: int, target: int) -> None:
        """A firewall rejects the connections of source: to it, the process of target seems to have ended."""
        sim = self.machines[source]
        if sim.process is not None and not sim.paused and target in sim.links_up:
            sim.links_up.discard(target)
            self.note(f"n{source}", "link down", f"n{target}", "rejected")
            self.touched[source] = sim
            self.rouse(sim)
            sim.process.peer_down(target, refused=True)
            self.wake(sim)

    def heal(self) -> None:
        """All links work as new."""
        self.note("-", "heal")
        self.deaf, self.mute, self.relay_trouble = set(), set(), 0
        self.rules = {pair: LinkRules() for pair in self.rules}


def size_of(envelope: Envelope) -> int:
    """About how many bytes an envelope has on the wire."""
    size = sum(len(batch.data) for batch in envelope.batches)
    for _, message in envelope.messages:
        size += 32 + sum(len(entry.data) for entry in getattr(message, "entries", ()))
    return size + sum(1000 for message in envelope.peer_messages if isinstance(message, SnapshotPart))
