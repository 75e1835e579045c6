"""A whole node without IO: the groups, their machines and the client sessions, wired together.

The shells give it bytes, envelopes, ticks and durable turns, and carry out what `flush` returns; a simulator
does the same with many of them in one process. On a message's path it stands between `session` and `cluster`:
what sessions submit goes to the host's origin streams, what the groups apply here goes back to the sessions.
"""

from collections import deque
from collections.abc import Callable, Mapping

from cluster.host import Host, HostOptions
from cluster.ports import LogStore
from cluster.replication.envelope import Envelope, Health
from cluster.replication.state_machine import StateMachine
from cluster.replication.turn import Turn
from cluster.types import METADATA_GROUP, GroupId, transient_group_of
from node.broker.backfill import Backfiller
from node.broker.effects import Reply
from node.broker.metadata import changes
from node.broker.metadata.accounts.limits import STORED_BYTES, is_reached
from node.broker.metadata.effects import QueueDeleted
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import OUTSIDE_METADATA, QueueRecord, Scope
from node.broker.queues import commands
from node.broker.queues.machine import QueueMachine
from node.broker.queues.transient import TransientQueueMachine, decode_rejection
from node.session.context import SessionOptions
from node.session.frontend import Frontend
from node.session.ports import Output
from node.session.queue_creation import arguments_command, create_command

TICK_MS = 50
DUTY_TICKS = 20
"""How often a leader compares its shard with the metadata: about once a second."""
WEIGH_TICKS = 5
"""How often a node adds up the stored bytes of the vhosts that have a limit for them: four times a second."""
REPAIRS_MAX = 200
"""Queues deleted by one such comparison, in all groups together: some milliseconds of work."""
COMPARED_MAX = 50
"""Queues that a node looks at in a tick, to see whether their groups follow the metadata."""


class NodeCore:
    """One node, pure. Implements `node.session.ports.NodePort`.

    Attributes:
        names: of the nodes, for texts. Without a name, a node is called by its number.
        topology: the replica of the metadata.
        shards: the replicas of the shards.
        queues: all machines with queues by their group: those of the shards, and that of this node's memory.
    """

    def __init__(
        self,
        options: HostOptions,
        sessions: SessionOptions,
        shards: int,
        store: LogStore,
        *,
        draw: Callable[[int, int], int],
        draw_bytes: Callable[[int], bytes],
        now_ms: int,
    ) -> None:
        """Args: shards: how many there are; draw: an integer within bounds; draw_bytes: for names."""
        self.node_id = options.node
        self.names: Mapping[int, str] = {}
        self.metadata = MetadataMachine(options.node)
        self.shards = {GroupId(gid): QueueMachine(options.node) for gid in range(1, shards + 1)}
        self.queues: dict[int, QueueMachine] = dict(self.shards.items())
        self.queues[transient_group_of(options.node)] = self._memory = TransientQueueMachine(options.node)
        machines: dict[int, StateMachine] = {METADATA_GROUP: self.metadata, **self.queues}
        self.host = Host(options, store, machines, draw, now_ms)
        self.frontend = Frontend(sessions, self)
        self.frontend.fence(self.host.leases.lapsed)
        self._reviews = Backfiller(self.host.repair.entry, self.host.submit)
        self._draw_bytes = draw_bytes
        self._asked: dict[int, tuple[int, int]] = {}  # group and uid that somebody asked for, by ticket
        self._ids = 0
        self._ticks = 0
        self._to_compare: list[int] = []  # uids of queues that `_bring_news` looks at next
        self._load: dict[int, int] = dict.fromkeys(self.shards, 0)
        self._dutiful: dict[int, QueueMachine] = {}  # those that had duties when they were last active
        self._leaving: dict[int, None] = {}  # auto-delete queues whose deletion was submitted
        self._repaired: dict[
            int, tuple[int, int]
        ] = {}  # (epoch, commands submitted) up to the last repair of a group
        # Of each other memory group: what its stream will have come to, and the tickets that are answered by then.
        self._handed_over: dict[int, deque[tuple[int, list[int]]]] = {}

    # -- NodePort --------------------------------------------------------------------------------------

    def submit(self, group: int, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:
        """One command, or several that belong together, onto this node's origin stream of a group."""
        self.host.submit(group, parts, is_deferred=is_deferred)
        if group in self.host.links and (tickets := commands.request_ids(parts)):
            # The owner's machine replies to its own node only; here "carried out" is reply enough.
            handed_over = self._handed_over.setdefault(group, deque())
            handed_over.append((self.host.stream(group).submitted, tickets))

    def has_group(self, group: int) -> bool:
        """Whether this cluster has such a group."""
        return group in self.host.all

    @property
    def node_name(self) -> str:
        """The name of this node."""
        return self.names.get(self.node_id, str(self.node_id))

    def leads(self, group: int) -> bool:
        """Whether this node leads the group now."""
        return self.host.all[group].leads

    def has_version(self, group: int, version: int) -> bool:
        """Whether a group has come to a version; see `NodePort`."""
        # A memory group has no log. Its node knows what all nodes knew when the metadata came to the version.
        kept = group if group in self.host.groups else METADATA_GROUP
        return self.host.groups[kept].machine.version >= version

    def round_ms(self, group: int) -> int:
        """Return the time of the last measured round of a group; see `NodePort`."""
        replica = self.host.groups.get(group)
        return 0 if replica is None else replica.latencies.answers.last_ms

    def query_queue(self, group: int, uid: int, request_id: int) -> None:
        """Ask a group for one of its queues. Each node has a replica of each shard: it answers once it is current."""
        if group in self.shards:
            self._asked[request_id] = (group, uid)
            self.host.barrier(group, request_id)
        else:
            self.host.submit(group, commands.probe(request_id, uid))

    def knows_queue(self, group: int, uid: int) -> bool:
        """Whether the replica here has the queue. The memory of another node hears of its queues from that node."""
        machine = self.queues.get(group)
        return machine is None or machine.has_queue(uid)

    def idle_consumer(self, uid: int) -> tuple[int, int] | None:
        """Who would get a plain message of a queue in this node's memory at once; see `NodePort`."""
        group = self.host.transient
        return self._memory.idle_consumer(uid) if group.applied == group.submitted else None

    def barrier(self, request_id: int) -> None:
        """`Frontend.on_barrier(ticket)` once the metadata is current here."""
        self.host.barrier(METADATA_GROUP, request_id)

    def subscribe_metadata(self, *, is_needed: bool) -> None:
        """Whether this node hears of each change of the metadata at once."""
        self.metadata.is_needed = is_needed

    def entry_data(self, group: int, index: int) -> bytes:
        """Data of a live entry; see `NodePort`."""
        return self.host.entry_data(group, index)

    def place(self, vhost: str, name: str) -> int:  # noqa: ARG002 - a placement by name could use them
        """The least loaded shard that this node leads, or else the least loaded of all."""
        led = [gid for gid in self._load if self.host.groups[gid].leads] or list(self._load)
        group = min(led, key=lambda gid: (self._load[gid], gid))
        self._load[group] += 1
        return group

    def now_ms(self) -> int:
        """Time of this turn."""
        return self.host.now_ms

    def next_id(self) -> int:
        """A new id for a ticket, session or consumer."""
        self._ids += 1
        return self._ids

    def random_bytes(self, size_bytes: int) -> bytes:
        """Unpredictable bytes."""
        return self._draw_bytes(size_bytes)

    # -- what the shell drives -------------------------------------------------------------------------

    def receive(self, envelope: Envelope) -> None:
        """An envelope of a peer arrived."""
        self.host.receive(envelope)

    def persisted(self, number: int) -> None:
        """The writes of all turns up to this one are durable."""
        self.host.persisted(number)

    def peer_up(self, node: int, boot: int, version: int) -> None:
        """A link to a process of the peer stands; its program knows versions up to this one."""
        self.host.peer_up(node, boot, version)

    def peer_down(self, node: int, *, refused: bool) -> None:
        """The link broke; `refused`: the peer's process is known to have ended."""
        self.host.peer_down(node, refused=refused)

    def tick(self, now_ms: int) -> None:
        """About 50 ms have passed."""
        self.host.tick(now_ms)
        self._follow_cluster()
        self.frontend.tick()
        self._watch_lags()
        self._do_what_is_due()
        self._review()
        self._ticks += 1
        if self._ticks % WEIGH_TICKS == 0:
            self._weigh()
        if self._ticks % DUTY_TICKS == 0:
            self._repair()
        self._bring_news()

    def broadcast_if_stalled(self, now_ms: int) -> bool:
        """See that no commit waits for a node that is slow; whether to call it again in some milliseconds."""
        return self.host.broadcast_if_stalled(now_ms)

    def has_pending_work(self) -> bool:
        """Whether `flush` would do or tell anything."""
        return self.frontend.has_pending_work() or self.host.has_pending_work()

    def take_output(self) -> list[Output]:
        """What clients can be told at once, without any work of the groups."""
        return self.frontend.take_output()

    def revoke_stale(self, outputs: list[Output], now_ms: int) -> list[Output]:
        """Return outputs without the deliveries that a long pause has made stale. Call this just before they are sent.

        They were made under a lease, but meanwhile other consumers may have got the same messages.
        """
        host = self.host
        if now_ms - host.now_ms > TICK_MS:
            host.set_clock(now_ms)
        if not host.has_stalled:
            return outputs
        host.has_stalled = False
        return self.frontend.revoke_deliveries(outputs)

    def flush(self, now_ms: int) -> Turn:
        """Everything there is to do since the last turn."""
        resets: list[int] = []
        # Twice: what the effects of the first pass lead to needs no envelope, write or turn of its own.
        for _ in range(2):
            turn = self.host.collect(now_ms)
            resets += turn.resets
            self._hand_out(turn)
            if not self.host.has_work():
                break
        self._carry_out_duties()
        if self.frontend.lag_control.controlled_uids:
            self._tell_flows()
        outputs = self.frontend.take_output()
        if self.host.has_stalled:
            outputs = self.revoke_stale(outputs, now_ms)
        self.host.transient.evict_dead()
        turn = self.host.close_turn()
        turn.resets, turn.outputs = resets, outputs
        turn.more = turn.more or self.frontend.has_work
        return turn

    def _follow_cluster(self) -> None:
        """Send clients away while this node is cut off, and hold publishers back while any node is low on something."""
        host = self.host
        self.frontend.set_cut_off(is_cut_off=host.availability.readiness.is_cut_off)
        shortages = {self.node_id: host.shortage} | host.failure_detector.shortages()
        short = next((node for node, shortage in shortages.items() if shortage), 0)
        reason = None
        if short:
            reason = "low on disk" if shortages[short] & Health.LOW_ON_DISK else "low on memory"
            reason += "" if short == self.node_id else f" on node {self.names.get(short, short)}"
        is_low_on_memory = any(shortage & Health.LOW_ON_MEMORY for shortage in shortages.values())
        self.frontend.set_shortage(reason, is_low_on_memory=is_low_on_memory)
        self.frontend.set_alarms(
            disk=Health.LOW_ON_DISK in host.shortage, memory=Health.LOW_ON_MEMORY in host.shortage
        )

    def _watch_lags(self) -> None:
        """Decide which queues have a level. For the shards of these queues, this node must not be a spare member."""
        lags = self.frontend.lag_control
        self._tell_flows()
        lags.tick(self.host.now_ms)
        for machine in self.queues.values():
            machine.is_needed = any(map(machine.has_queue, lags.controlled_uids))

    def _tell_flows(self) -> None:
        """Tell the sessions which queues have had acks, and how long these queues are now."""
        for machine in self.queues.values():
            self.frontend.lag_control.observe(machine.take_flows())

    def _hand_out(self, turn: Turn) -> None:
        """What the groups have come to goes to the sessions."""
        frontend = self.frontend
        for group in turn.lost:
            self._handed_over.pop(group, None)
            frontend.on_group_lost(group)
        for group in turn.unreachable:
            self._handed_over.pop(group, None)
            frontend.on_group_unreachable(group)
        for group in turn.resets:
            self._asked = {
                request_id: asked for request_id, asked in self._asked.items() if asked[0] != group
            }
            frontend.on_group_reset(group)
        for group, effects in turn.effects:
            if group == METADATA_GROUP:
                for effect in effects:
                    if isinstance(effect, QueueDeleted):
                        self._drop_queue(effect.record)
            elif group in self.host.links:
                effects = list(map(decode_rejection, effects))
            frontend.on_effects(group, effects)
        if self._handed_over:
            self._reply_handed_over()
        for request_id in turn.passed:
            if request_id in self._asked:
                group, uid = self._asked.pop(request_id)
                frontend.on_effects(group, (Reply(request_id, self.queues[group].state(uid)),))
            else:
                frontend.on_barrier(request_id)
        turn.lost, turn.unreachable, turn.resets, turn.effects, turn.passed = [], [], [], [], []

    def _reply_handed_over(self) -> None:
        for group, handed_over in list(self._handed_over.items()):
            applied = self.host.stream(group).applied
            replies: list[Reply] = []
            while handed_over and handed_over[0][0] <= applied:
                replies += [Reply(request_id, 0) for request_id in handed_over.popleft()[1]]
            if not handed_over:
                del self._handed_over[group]
            if replies:
                self.frontend.on_effects(group, replies)

    # -- metadata is what should be; shards are made to agree -------------------------------------------

    def _drop_queue(self, record: QueueRecord) -> None:
        group = record.group
        machine = self.queues.get(group)
        self._leaving.pop(record.uid, None)  # one that is expired in its group may now be forgotten there
        place = self.host.all.get(group)  # None: the memory of a node that is no member any more
        if place is None or not place.leads:
            return
        self.frontend.count_deleted_queue()
        # Most were deleted in their group first; one that comes to it late is found by `_repair`.
        if machine is not None and machine.has_queue(record.uid):
            self._forget(group, record.uid)

    def _forget(self, group: int, uid: int) -> None:
        self.host.submit(group, _deletion(uid))

    def _carry_out_duties(self) -> None:
        """Unused auto-delete queues leave the metadata, and their shard follows; long assignments go on."""
        for gid in self.host.active:
            if gid in self.queues and self.queues[gid].has_leader_tasks:
                self._dutiful[gid] = self.queues[gid]
        for gid, machine in list(self._dutiful.items()):
            if not machine.has_leader_tasks:
                del self._dutiful[gid]
            elif self.host.all[gid].leads:
                self._see_to(gid, machine)
        for group in self.frontend.dead_lettering.groups:
            if not self.host.all[group].leads:
                self.frontend.dead_lettering.leave(group)

    def _do_what_is_due(self) -> None:
        """Time is part of the log: what is due happens when an entry says that it is."""
        if self.frontend.dead_lettering.groups:
            self._carry_out_duties()
        for gid, machine in self.queues.items():
            is_due = self._is_due(gid, machine) and self.host.all[gid].leads
            if is_due and not self.host.stream(gid).is_busy:
                self.host.submit(gid, commands.tick())

    def _review(self) -> None:
        """Messages of queues with other settings are read again."""
        for gid, machine in self.shards.items():
            if machine.backfill_pending and self.host.groups[gid].leads:
                self._reviews.step(gid, machine)
            else:
                self._reviews.leave(gid)

    def _weigh(self) -> None:
        """Hold back the publishers of the vhosts that store too much. Each node finds that in its own replicas."""
        full = {
            vhost: limits[STORED_BYTES]
            for vhost, limits in self.metadata.limits.all(Scope.VHOST).items()
            if STORED_BYTES in limits and is_reached(limits, STORED_BYTES, self._stored_bytes(vhost))
        }
        self.frontend.set_full(full)

    def _stored_bytes(self, vhost: str) -> int:
        queues = self.queues
        return sum(
            [
                queues[record.group].stored_bytes(record.uid)
                for record in self.metadata.topology.queues(vhost)
                if record.group in queues
            ]
        )

    def _is_due(self, group: int, machine: QueueMachine) -> bool:
        due_ts = machine.due_ts
        return due_ts > 0 and due_ts <= self.host.log_time(group)

    def _see_to(self, group: int, machine: QueueMachine) -> None:
        duties = machine.leader_tasks()
        self._leave(group, duties.expired)
        if duties.lettered:
            self.frontend.dead_lettering.forward(
                group, {uid: machine.dead_letters(uid) for uid in duties.lettered}
            )
        else:
            self.frontend.dead_lettering.leave(group)
        if duties.unfinished and not self.host.stream(group).is_busy:
            self.host.submit(group, commands.tick())

    def _leave(self, group: int, uids: list[int]) -> None:
        known_index = self.host.groups[METADATA_GROUP].applied
        for uid in uids:
            # Of a queue that is newer than the metadata here nobody can say yet whether it is still wanted.
            is_new = not uid & OUTSIDE_METADATA and uid >> 16 > known_index
            if uid in self._leaving or is_new:
                continue
            self._leaving[uid] = None
            if self.metadata.topology.queue_by_uid(uid) is not None:
                self.host.submit(METADATA_GROUP, changes.delete_queue(0, uid))
            else:
                self._forget(group, uid)

    def _repair(self) -> None:
        """Make what this node answers for agree with the metadata: the shards that it leads, and its own memory.

        The end of this node's own epoch takes its exclusive queues out of the metadata without a word to the node.
        """
        self._leaving.clear()
        self._load = {gid: len(self.metadata.topology.uids_in(gid)) for gid in self.shards}
        left = REPAIRS_MAX
        is_compared = not self._to_compare
        for gid, machine in self.queues.items():
            if self.host.all[gid].leads:
                self._forget_sources(gid, machine)
                if self._is_told(gid):
                    left -= self._clear_group(gid, machine, left)
                    self._to_compare.extend(self.metadata.topology.uids_in(gid) if is_compared else ())

    def _is_told(self, group: int) -> bool:
        """Whether a group has carried out what the last repairs have asked of it."""
        stream = self.host.stream(group)
        return (stream.epoch, stream.applied) >= self._repaired.get(group, (0, 0))

    def _tell(self, group: int, command: commands.Parts) -> None:
        self.host.submit(group, command)
        stream = self.host.stream(group)
        self._repaired[group] = (stream.epoch, stream.submitted)

    def _bring_news(self) -> None:
        """Tell the groups that this node leads of some queues, if they lack them, or follow other arguments.

        Who declared a queue may have ended before anybody used it. Who changed a policy may have ended before all
        groups heard of it. There may be very many queues, so a look at all of them takes many ticks.
        """
        some = self._to_compare[-COMPARED_MAX:]
        del self._to_compare[-COMPARED_MAX:]
        for uid in some:
            record = self.metadata.topology.queue_by_uid(uid)
            if record is None or not self.host.all[record.group].leads:
                continue
            machine = self.queues[record.group]
            followed = machine.followed(uid)
            if followed is None:
                if record.group in self.shards:  # only who declared an exclusive queue may create it
                    self._tell(record.group, create_command(self.metadata, record))
            elif followed[0] != record.effective_arguments and followed[1] < self.metadata.revision:
                self._tell(record.group, arguments_command(self.metadata, uid, 0))

    def _forget_sources(self, group: int, machine: QueueMachine) -> None:
        """Queues that are deleted send no more dead letters: which ones came need not be known any longer."""
        known_index = self.host.groups[METADATA_GROUP].applied
        for uid in machine.source_uids()[:REPAIRS_MAX]:
            if uid >> 16 <= known_index and self.metadata.topology.queue_by_uid(uid) is None:
                self.host.submit(group, commands.forget_source(uid))

    def _clear_group(self, group: int, machine: QueueMachine, most: int) -> int:
        """Delete what the metadata no longer has; returns how many.

        Where both have the same queues it costs one look-up each: an idle node may have very many.
        """
        wanted, present = self.metadata.topology.uids_in(group), machine.queue_uids()
        if wanted == present:
            return 0
        known_index = self.host.groups[METADATA_GROUP].applied
        left_over = [
            uid for uid in sorted(present - wanted) if not uid & OUTSIDE_METADATA and uid >> 16 <= known_index
        ]
        for uid in left_over[:most]:
            self._tell(group, _deletion(uid))
        return len(left_over[:most])


def _deletion(uid: int) -> commands.Parts:
    return commands.delete_queue(0, uid, if_unused=False, if_empty=False)
