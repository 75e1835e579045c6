"""A simulated cluster of whole nodes, and client connections to them: bytes in, bytes out, no sockets."""

import random
from collections.abc import Callable, Container, Iterable, Mapping
from functools import partial
from typing import Any

from cluster.membership.placement import first_configurations
from cluster.membership.roster_requests import Change, Outcome
from cluster.multiraft.host import HostOptions
from cluster.replication.group import Group
from cluster.replication.turn import Turn
from cluster.replication.version import FIRST, FLOOR
from cluster.roster import Profile, Roster
from cluster.types import METADATA_GROUP
from node.broker.effects import (
    ActiveConsumerChanged,
    Cancelled,
    LivenessChallenge,
    QueueProbed,
    Recall,
    Reply,
    TracedDelivery,
)
from node.broker.queues.commands.special_ids import NO_REFUSAL_EXPECTED_BIT
from node.broker.version import NEWEST
from node.control.usage_reports import DiskGauges
from node.core import NodeCore
from node.protocols.amqp091.connection.handshake import AmqpOptions
from node.protocols.amqp091.session.session import AmqpSession
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.session import MqttSession
from node.runtime.protocols.mqtt import mqtt_services
from node.session.access.token_scopes import Identity
from node.session.context import SessionOptions
from node.session.control_loop import Service
from node.session.delivery.consumer_ids import IDS_PER_BOOT, first_consumer_id
from node.session.frontend import Frontend
from node.session.interfaces import CheckLogin, Close, Fault, PauseReading, ResumeReading, StepBacklog, Write
from tests.amqp_client import AmqpClient, ClientEvent
from tests.node.parts import groups_of, handles_of, host_of, known_leader, membership_of, peers_of, roster_at
from tests.protocols.mqtt.client import Decoder, Packet
from tests.rosters import roster_of
from tests.sim.checks.history import Violation
from tests.sim.checks.metadata import MetadataChecks
from tests.sim.checks.prefetch import PrefetchClient
from tests.sim.checks.read_gate import ReadGateChecks
from tests.sim.checks.requests import Requests
from tests.sim.disk import Disk
from tests.sim.limits import Limits
from tests.sim.pace import Pace
from tests.sim.sockets import SimSocket
from tests.sim.spill_file import SimSpillFile, spill_file_of
from tests.sim.world import SimNode, World

ROSTER_LAG_MS = (0, 0, 10, 200)
"""How long the shell takes to store a roster, or to stop once its node is removed."""
ADMISSION_RETRY_MS = 300


class SimClient(SimSocket):
    """An AMQP client of one node. `events` collects what the server said, unless `on_event` handles it at once."""

    def __init__(
        self,
        cluster: SimCluster,
        node: int,
        on_event: Callable[[ClientEvent], None] | None = None,
        on_gone: Callable[[], None] | None = None,
    ) -> None:
        super().__init__(cluster, node, on_gone)
        self.amqp = cluster.amqp_client_for(self)
        self.events: list[ClientEvent] = []
        self.on_event = on_event
        self.amqp.open()
        self.flush()

    def session_type(self, core: NodeCore) -> Callable[..., AmqpSession]:
        return self.cluster.amqp_session_type()

    def flush(self) -> None:
        """Send what the client wants sent."""
        self.send(self.amqp.data_to_send())

    def received(self, data: bytes) -> None:
        if not self.is_open:
            return
        for event in self.amqp.receive_data(data):
            if self.on_event is None:
                self.events.append(event)
            elif self.is_open:
                self.on_event(event)
        self.flush()


class SimMqttClient(SimSocket):
    """An MQTT client of one node. It says nothing by itself: `send` it packets of `tests.protocols.mqtt.client`.

    `packets` collects what the server said, unless `on_packet` handles it at once.
    """

    def __init__(
        self,
        cluster: SimCluster,
        node: int,
        on_packet: Callable[[Packet], None] | None = None,
        on_gone: Callable[[], None] | None = None,
        *,
        version: int = 5,
    ) -> None:
        super().__init__(cluster, node, on_gone)
        self.packets: list[Packet] = []
        self.on_packet = on_packet or self.packets.append
        self._decoder = Decoder(version)

    def session_type(self, core: NodeCore) -> Callable[..., MqttSession]:
        return partial(MqttSession, service=core.service(MqttService))

    def received(self, data: bytes) -> None:
        for packet in self._decoder.feed(data):
            if self.is_open:
                self.on_packet(packet)

    def take(self) -> list[Packet]:
        """The packets since the last call."""
        taken = self.packets.copy()
        self.packets.clear()
        return taken


class WatchedFrontend(Frontend):
    """A node's sessions; the effects they get must be for this process, not for an earlier one."""

    __slots__ = ()

    def on_effects(self, group: int, effects: Iterable[object]) -> None:
        """Effects name requests and consumers by numbers that the process has given out."""
        core: Any = self._node
        next_id = _peek(core.next_id)
        for effect in effects:
            if type(effect) is QueueProbed:  # its number is one of the node that asks
                continue
            number = getattr(effect, "request_id", getattr(effect, "consumer", 0))
            if number & ~NO_REFUSAL_EXPECTED_BIT >= next_id and not _names_a_consumer(core, effect, number):
                raise Violation("effect of an earlier process", f"n{core.node_id} g{group} {effect}")
            if group == METADATA_GROUP and type(effect) is Reply:
                core.metadata_checks.on_reply(core, effect)
        super().on_effects(group, effects)


def _names_a_consumer(core: Any, effect: object, number: int) -> bool:
    """One of this process. One that has outlasted its process gets no message, and only such notices as these."""
    if number in core.consumer_ids:
        return number < _peek(core.next_consumer_id)
    if type(effect) is TracedDelivery:
        return effect.event not in ("assigned", "read")
    return type(effect) in (Cancelled, LivenessChallenge, Recall, ActiveConsumerChanged)


def _peek(counter: Any) -> int:
    """A call would use the id up."""
    return int(repr(counter.__self__).strip("count()"))


def divert_effects(core: NodeCore, gid: int, into: list[Any]) -> None:
    """Collect the effects of one group at this node, in place of its sessions."""

    class Diverted(WatchedFrontend):
        __slots__ = ()

        def on_effects(self, group: int, effects: Iterable[object]) -> None:
            if group == gid:
                into.extend(effects)
            else:
                super().on_effects(group, effects)

    core.frontend.__class__ = Diverted


class SimCluster:
    """Nodes of a `World` that are whole `NodeCore`s, and what their shells do.

    Attributes:
        cores: the last process of each node in service.
        profiles: what each node's settings say about it. It registers that at each start.
        rosters: the one in each node's data directory. It outlasts the store, and may lag behind the process's.
        joining: the blank nodes that wait to be admitted.
        requests: what its clients and operators have asked for.
        on_removed: called with a node that has learnt of its removal, and is retired.
    """

    def __init__(
        self,
        seed: int,
        nodes: int = 3,
        shards: int = 3,
        limits: Limits | None = None,
        walls_ms: Mapping[int, int] | None = None,
        *,
        is_upgraded: bool = False,
        old_version: int = FLOOR,
        replicas: int = 3,
    ) -> None:
        """Args:
        walls_ms: how far the wall clocks of nodes are ahead of the world's time.
        is_upgraded: the first process of each node runs an old program, all later ones run this program.
        old_version: the newest that the old program knows. One below the floor only serves to write old data: it
            runs this code with the old rules of `apply`, and this program refuses it as a peer.
        """
        self.shards = shards
        self.limits = limits or Limits()
        self.cores: dict[int, NodeCore] = {}
        self.spill_files: dict[int, SimSpillFile] = {}
        self.clients: dict[tuple[int, int], SimSocket] = {}
        self.requests = Requests()
        self.amqp_client_for: Callable[[SimSocket], AmqpClient] = PrefetchClient
        self._conns = 0
        self._started: set[int] = set()
        self.programs: dict[int, int] = {}  # by node: the version of its later processes, if not the newest
        self.holders: Container[int] = ()  # their processes of this program hold the upgrade open
        self._first_version = old_version if is_upgraded else NEWEST
        self._chance = random.Random(f"shells of {seed}")
        self.first_roster = roster = roster_of(nodes, shards, replicas)
        self.profiles = {node: member.profile for node, member in roster.members.items()}
        self.rosters = dict.fromkeys(roster.members, roster)
        self.joining: list[Profile] = []
        self.on_removed: list[Callable[[SimNode], None]] = []
        self.on_resync: list[Callable[[SimNode], None]] = []
        self.metadata_checks = MetadataChecks(self)
        self._gate_checks: dict[int, ReadGateChecks] = {}
        self.world = World(seed, nodes, self._start)
        self.world.on_flush.append(lambda sim, _: self.metadata_checks.check(sim))
        self.world.dials = lambda sim, other: other.id in peers_of(self.cores[sim.id])
        self.world.handshake = self._handshake
        for sim in self.world.nodes.values():
            sim.wall_ms = walls_ms[sim.id] if walls_ms is not None else 0
            self._form(sim, recovering=False)
        self.world.on_turn.append(self._on_turn)
        self.world.on_crash.append(lambda sim: self._drop_clients(sim.id))
        for node in self.world.nodes:
            self.world.start(node)

    def _form(self, sim: SimNode, *, recovering: bool) -> None:
        for group, configuration in enumerate(first_configurations(self.rosters[sim.id].formation)):
            sim.disk.form(group, configuration, recovering=recovering, version=self._first_version)

    def first_version_of(self, group: int) -> int:
        """The founders' groups skip the upgrade that a new cluster begins with. Added shards do not."""
        return self._first_version if group <= self.shards else FIRST

    def resync(self, sim: SimNode) -> None:
        """The node's store cannot be trusted: the node begins with an empty one, as recovering."""
        self.world.note(f"n{sim.id}", "resyncs")
        disk = Disk(max(sim.disk.mark, self.remembered(sim)) + 1_000)
        disk.forgotten, disk.deleted = [*sim.disk.forgotten, sim.disk.durable], sim.disk.deleted
        sim.disk = disk
        self._form(sim, recovering=True)
        for hook in self.on_resync:
            hook(sim)

    def remembered(self, sim: SimNode) -> int:
        """The highest mark of a node's store that the peers which it reaches remember."""
        rules = self.world.rules
        return max(
            (
                peers_of(self.cores[peer.id])[sim.id].mark
                for peer in self.world.nodes.values()
                if peer is not sim and peer.process is not None and not peer.paused
                if sim.id in peers_of(self.cores[peer.id])
                if not rules[sim.id, peer.id].cut and not rules[peer.id, sim.id].cut
            ),
            default=0,
        )

    def _start(self, world: World, sim: SimNode) -> NodeCore:
        self._drop_clients(sim.id)
        if self.remembered(sim) > sim.disk.mark:
            self.resync(sim)
        limits = self.limits
        is_first = sim.id in self.first_roster.members and sim.id not in self._started
        self._started.add(sim.id)
        sim.version = self._first_version if is_first else self.programs.get(sim.id, NEWEST)
        sim.holds_upgrade = sim.id in self.holders and sim.version == NEWEST
        sim.reached = lambda: 0
        pace = Pace(random.Random(f"pace of {sim.id} at {sim.boot}, {limits.faults}"), limits.pause_chances)
        options = HostOptions(
            sim.id,
            self.rosters[sim.id],
            sim.boot,
            election_ticks=limits.election_ticks,
            heartbeat_ticks=limits.heartbeat_ticks,
            silent_ms_max=limits.silent_ms_max,
            version=sim.version,
            floor=FLOOR if sim.version > FLOOR else FIRST,
            holds_upgrade=sim.holds_upgrade,
            dead_node_ms=limits.dead_node_ms,
            work_clock_ns=pace.work_clock_ns if pace.chance else int,
        )
        rng = random.Random(world.random.random())
        self.spill_files[sim.id] = spill_file_of(world, sim)
        core = NodeCore(
            options,
            self.session_options(),
            sim.disk,
            draw=rng.randint,
            draw_bytes=rng.randbytes,
            now_ms=world.now_ms + sim.clock_ms,
            services=self.services,
            disk=DiskGauges(),
            spill_file=self.spill_files[sim.id],
        )
        core.frontend.__class__ = WatchedFrontend
        core.consumer_ids = range(first_consumer_id(sim.boot), first_consumer_id(sim.boot) + IDS_PER_BOOT)
        core.metadata_checks = self.metadata_checks  # type: ignore[attr-defined]
        self.metadata_checks.watch(core)
        self.cores[sim.id] = core
        self._gate_checks[sim.id] = ReadGateChecks(core)
        sim.turn_ms = lambda: pace.turn_ms() if host_of(core).budget.is_behind else 0
        sim.reached = lambda: host_of(core).upgrade.reached
        membership_of(core).register(self.profiles[sim.id])
        if membership_of(core).member is None:
            self._plan_stop(sim)
        return core

    def services(self, core: NodeCore) -> list[Service]:
        return mqtt_services(self.limits.mqtt, core)

    def amqp_session_type(self) -> Callable[..., AmqpSession]:
        limits = self.limits
        options = AmqpOptions(frame_max=limits.frame_max, run_bytes_max=limits.run_bytes_max)
        return partial(AmqpSession, options=options)

    def session_options(self) -> SessionOptions:
        limits = self.limits
        return SessionOptions(
            connection_bytes_max=limits.connection_bytes_max,
            output_bytes_max=limits.output_bytes_max,
            request_timeout_ms=limits.request_timeout_ms,
        )

    # -- members ---------------------------------------------------------------------------------------

    @property
    def roster(self) -> Roster:
        """The newest one that a node in service has."""
        return max([roster_at(core) for core in self.cores.values()], key=lambda roster: roster.revision)

    def replicas(self, group: int) -> dict[int, Group]:
        """By node: the replicas of a group that serve their node's sessions."""
        handles = {node: handles_of(core).get(group) for node, core in self.cores.items()}
        return {node: handle for node, handle in handles.items() if isinstance(handle, Group)}

    def gateways(self, group: int) -> list[int]:
        """The nodes that use a shard through the relay."""
        return [node for node, core in self.cores.items() if group in core.relayed]

    def is_placed(self) -> bool:
        """Whether each shard has a leader, and replicas on just the nodes where the roster wants them."""
        roster = self.roster
        return all(
            roster_at(core) == roster
            and known_leader(core, gid)
            and (gid in groups_of(core)) == (gid in core.shards) == (node in roster.placements[gid].voters)
            for node, core in self.cores.items()
            for gid in range(1, roster.shard_count + 1)
        )

    def running(self) -> list[int]:
        """The nodes that would answer a request now."""
        return [sim.id for sim in self.world.nodes.values() if sim.process is not None and not sim.paused]

    def request(self, node: int, change: Change, on_done: Callable[[Outcome], None] = lambda _: None) -> None:
        """Ask a node to change the roster. The request ends with the node's process."""
        membership_of(self.cores[node]).requests.submit(change, on_done)

    def register(self, node: int, profile: Profile) -> None:
        """The node's settings change."""
        self.profiles[node] = profile
        membership_of(self.cores[node]).register(profile)

    def join(self, name: str, *, host: str = "", zone: str = "") -> None:
        """A blank node asks one running node after another to admit it, and then starts."""
        profile = Profile(name, host=host, zone=zone, store=f"{self._chance.getrandbits(32):08x}")
        self.world.note("-", "asks to join", profile)
        self.joining.append(profile)
        self._ask_admission(profile)

    def _ask_admission(self, profile: Profile) -> None:
        if profile not in self.joining:
            return
        if running := self.running():
            membership = membership_of(self.cores[self._chance.choice(running)])
            request = membership.requests.submit(
                partial(membership.admit, profile=profile),
                lambda outcome: self.world.after(1, lambda: self._admitted(profile, outcome)),
            )
            self.world.after(ADMISSION_RETRY_MS, lambda: membership.requests.cancel(request))
        self.world.after(ADMISSION_RETRY_MS, lambda: self._ask_admission(profile))

    def _admitted(self, profile: Profile, outcome: Outcome) -> None:
        if profile not in self.joining or not isinstance(outcome, Roster):
            return
        self.joining.remove(profile)
        member = outcome.named(profile.name)
        assert member is not None
        node = member.id
        is_known = node in self.world.machines
        if is_known and self.profiles[node].name != profile.name:
            raise Violation("id used again", f"{profile.name} gets that of {self.profiles[node].name}")
        sim = self.world.add(node)
        self.profiles[node], self.rosters[node] = profile, outcome
        if is_known:  # it takes the place of the member of its name
            self.world.crash(node)
            self.resync(sim)
        else:
            self._form(sim, recovering=True)
        self.world.start(node)

    def retire(self, node: int) -> None:
        """A machine is switched off for good, or until `bring_back`."""
        self.world.retire(node)
        self.cores.pop(node, None)

    def bring_back(self, node: int) -> None:
        """A retired machine starts with its old data directory. If that says it is removed, it never serves."""
        if node in self.rosters[node].members:
            self.world.add(node)
            self.world.start(node)

    def _handshake(self, sim: SimNode, other: SimNode) -> bool:
        """The hello and its reply carry the rosters, also if the reply is a rejection."""
        dialer, acceptor = self.cores[sim.id], self.cores[other.id]
        for receiver, core, sender in ((other, acceptor, dialer), (sim, dialer, acceptor)):
            if roster_at(sender).revision > roster_at(core).revision:
                core.adopt_roster(roster_at(sender))
                self.world.wake(receiver)
        return sim.id in peers_of(acceptor) and other.id in peers_of(dialer)

    def _follow_roster(self, sim: SimNode, roster: Roster) -> None:
        world, boot = self.world, sim.boot
        world.note(f"n{sim.id}", "roster", roster)

        def store() -> None:
            if (
                sim.process is not None
                and sim.boot == boot
                and roster.revision > self.rosters[sim.id].revision
            ):
                self.rosters[sim.id] = roster

        world.after(self._chance.choice(ROSTER_LAG_MS), store)
        if sim.id not in roster.members:
            self._plan_stop(sim)
        peers = peers_of(self.cores[sim.id])
        for peer in sorted(sim.links_up - peers.keys()):
            sim.links_up.discard(peer)
            if not world.rules[sim.id, peer].cut:
                world.break_link(sim.id, peer)
        for peer in sorted(peers.keys() & world.nodes.keys() - sim.links_up):
            world.plan_connect(sim.id, peer)

    def _plan_stop(self, sim: SimNode) -> None:
        boot = sim.boot

        def stop() -> None:
            if sim.process is not None and sim.boot == boot:
                self.rosters[sim.id] = roster_at(self.cores[sim.id])
                self.retire(sim.id)
                for hook in self.on_removed:
                    hook(sim)

        self.world.after(self._chance.choice(ROSTER_LAG_MS), stop)

    # -- clients ---------------------------------------------------------------------------------------

    def connect(self, client: SimSocket) -> int:
        """A new socket to the client's node."""
        self._conns += 1
        sim = self.world.nodes[client.node]
        assert sim.process is not None
        self.clients[(client.node, self._conns)] = client
        core = self.cores[client.node]
        self.world.rouse(sim)
        core.frontend.connect(client.session_type(core), self._conns, "sim", loopback=True, kind=client.kind)
        self.world.wake(sim)
        return self._conns

    def disconnect(self, client: SimSocket) -> None:
        """The socket is gone."""
        if self.clients.pop((client.node, client.conn), None) is not None:
            sim = self.world.machines[client.node]
            if sim.process is not None and sim.boot == client.boot:
                self.cores[client.node].frontend.disconnect(client.conn)
                self.world.wake(sim)

    def hang_up(self, client: SimSocket) -> None:
        """The socket is gone, and the node has read all of it."""
        sim = self.world.machines[client.node]
        is_served = sim.process is not None and sim.boot == client.boot
        if not (is_served and self.cores[client.node].frontend.hang_up(client.conn)):
            self.disconnect(client)

    def _on_turn(self, sim: SimNode, turn: Turn) -> None:
        if turn.roster is not None:
            self._follow_roster(sim, turn.roster)
        self._gate_checks[sim.id].check(turn.outputs, self.world.now_ms)
        for output in turn.outputs:
            self._carry_out(sim, output)
        if turn.later_boot:
            self.world.after(1, partial(self._restart_above, sim, sim.boot, turn.later_boot))

    def _restart_above(self, sim: SimNode, boot: int, later_boot: int) -> None:
        if sim.process is not None and sim.boot == boot:
            self.world.crash(sim.id)
            sim.boot = later_boot
            self.world.start(sim.id)

    def _carry_out(self, sim: SimNode, output: Any) -> None:
        world = self.world
        if isinstance(output, Fault):
            raise Violation("internal error", f"n{sim.id}: {output.error}") from output.error
        client = self.clients.get((sim.id, output.conn))
        if client is None:
            return
        match output:
            case CheckLogin():
                core = self.cores[sim.id]
                world.after(1, lambda: self._login(sim, core, output))
            case Write() if client.is_open:
                client.received(b"".join(output.chunks))
            case Close():
                client.is_closed_by_node = True
                world.after(2, client.drop if client.is_open else partial(self.disconnect, client))
            case PauseReading():
                client.pause()
            case ResumeReading() | StepBacklog():
                if isinstance(output, ResumeReading):
                    client.resume()
                self.cores[sim.id].frontend.receive(output.conn, b"")
                world.wake(sim)

    def _login(self, sim: SimNode, core: NodeCore, output: CheckLogin) -> None:
        if self.cores.get(sim.id) is core:
            core.frontend.login_result(output.conn, Identity(output.user))
            self.world.wake(sim)

    def crash(self, node: int) -> None:
        """A node's process ends, and its clients' connections with it."""
        self.world.crash(node)

    def _drop_clients(self, node: int) -> None:
        for key in [key for key in self.clients if key[0] == node]:
            self.clients.pop(key).ended()
