"""The cluster of one seed: its groups can be held, and its shell checks logins and permissions late."""

from collections import Counter
from functools import cache, partial
from random import Random
from typing import Any

from cluster.replication.group import Group
from cluster.replication.version import FLOOR
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.version import NEWEST
from node.config.settings import Config, load
from node.core import NodeCore
from node.protocols.mqtt.session import service
from node.protocols.mqtt.session.publishing import batch
from node.protocols.stream.connection import unpacking
from node.runtime.protocols import services_of
from node.session.access.remote_grant import RemoteGrant
from node.session.access.token_scopes import ACTIONS, Grant, Identity, TokenScope
from node.session.context import SessionOptions
from node.session.control_loop import Service
from node.session.interfaces import BAD_CREDENTIALS, Abort, CheckAccess, CheckLogin, Fault
from node.session.topology import request_batcher
from tests.node.parts import groups_of, handles_of, health_of
from tests.sim.cluster import SimCluster
from tests.sim.limits import Limits
from tests.sim.world import SimNode

VHOST, PASSWORD = "shop", "right"
SHARDS = 2
MISSING, FORBIDDEN = "missing", "forbidden"
"""Nobody declares the first name, and nobody may use the second."""
ALLOWED, NONE = "^($|[^f])", "^$"
WRITER, READER, TOKEN_USER, REMOTE_USER = "ann", "reader", "tom", "eve"
"""The permissions of the first two are stored. Those of the others come from a token, and from a server."""
TOKEN, READING_TOKEN, BRIEF_TOKEN, WRONG_TOKEN = "ey.all.x", "ey.read.x", "ey.brief.x", "ey.wrong.x"
LASTING_STREAM = "log"
"""Neither clients nor the operator delete it."""
QUEUES: dict[str, dict[str, Any]] = {
    "q1": {},
    "q2": {"x-dead-letter-exchange": "amq.fanout", "x-max-length": 3, "x-delivery-limit": 1},
    "tight": {"x-max-length": 1, "x-overflow": "reject-publish"},
    "s1": {"x-queue-type": "stream"},
    LASTING_STREAM: {"x-queue-type": "stream"},
    FORBIDDEN: {"x-queue-type": "stream"},
}
"""With their arguments. They exist when the clients come."""
BINDINGS = (("q1", "amq.fanout"), ("tight", "amq.fanout"), ("q1", "amq.topic"), ("q2", "amq.topic"))
SHORT_TIMEOUT_MS = 150
LONG_TIMEOUT_MS = 60_000
"""Longer than any seed, so that no timeout hides a request that is never answered."""


def draw_limits(rng: Random) -> Limits:
    """Small bounds make the few requests of a seed wait where otherwise only a flood would."""
    bounds = (
        (service, "RETAINED_READS_MAX", 1),
        (batch, "BATCH_RUNS_MAX", 2),
        (unpacking, "STEP_BYTES", 1_000),
        (request_batcher, "BATCHING_REQUESTS_MIN", 1),
    )
    return Limits(
        constants=[bound for bound in bounds if rng.random() < 0.25],
        silent_ms_max=1_000,
        request_timeout_ms=SHORT_TIMEOUT_MS if rng.random() < 0.2 else LONG_TIMEOUT_MS,
        connection_bytes_max=rng.choice((3_000, 8 << 20, 8 << 20)),
        output_bytes_max=rng.choice((500, 1 << 20)),
    )


class _HeldGroup(Group):
    """It takes no part in turns: commands, barriers and committed entries wait."""

    __slots__ = ()

    def collect(self, *_: Any) -> None:
        pass


class LateCluster(SimCluster):
    """Attributes:
    client_ids: how many connections have used each, in a protocol that has such.
    deleted: the queues that the operator has deleted.
    faults: the bugs that nodes have contained. None: the first one fails the seed.
    has_short_timeout: a group that is held for long outlasts the timeout of requests.
    has_refused_all: at some time, the cluster may have refused or dropped what it otherwise takes.
    """

    def __init__(self, seed: int, limits: Limits, faults: list[Fault] | None) -> None:
        self.config = _config()
        self.rng = rng = Random(f"cluster of {seed}")
        self.faults = faults
        self.has_short_timeout = self.has_refused_all = limits.request_timeout_ms == SHORT_TIMEOUT_MS
        self.deleted: list[str] = []
        self.client_ids = Counter[str]()
        self._held: set[Group] = set()
        self._budget_bytes_max = rng.choice((20_000, 1 << 30, 1 << 30, 1 << 30))
        nodes = rng.choices((1, 2, 3), (90, 6, 4))[0]
        if nodes == 1:
            limits.election_ticks, limits.heartbeat_ticks = 3, 1
        version = rng.choices((NEWEST, FLOOR), (90, 10))[0]
        replicas = rng.choice((1, nodes, nodes))
        super().__init__(
            seed, nodes, SHARDS, limits, is_upgraded=True, old_version=version, replicas=replicas
        )
        while not all(handle.leader for core in self.cores.values() for handle in handles_of(core).values()):
            self.world.run(steps=10)
        self.furnish()
        while not all(map(_is_ready, self.cores.values())):
            self.wait(5)

    def session_options(self) -> SessionOptions:
        limits = self.limits
        return SessionOptions(
            connection_bytes_max=limits.connection_bytes_max,
            output_bytes_max=limits.output_bytes_max,
            request_timeout_ms=limits.request_timeout_ms,
            budget_bytes_max=self._budget_bytes_max,
            takes_tokens=True,
            has_remote_users=True,
        )

    def services(self, core: NodeCore) -> list[Service]:
        return services_of(self.config, core)

    def wait(self, time_ms: int) -> None:
        self.world.run(until_ms=self.world.now_ms + time_ms)

    def wake(self, node: int) -> NodeCore:
        """The core of a node, for a call from outside."""
        self.world.wake(self.world.nodes[node])
        return self.cores[node]

    # The metadata

    def change(self, *commands: tuple[bytes, ...]) -> None:
        for command in commands:
            self.wake(1).submit(METADATA_GROUP, command)

    def furnish(self) -> None:
        """Create the vhost, the users and the queues, as far as they are missing."""
        self.change(changes.add_vhost(0, VHOST))
        for user, pattern in ((WRITER, ALLOWED), (READER, NONE)):
            self.change(
                changes.add_user(0, user, b"", b"", ("impersonator",)),
                changes.set_permissions(0, user, VHOST, pattern, pattern, ALLOWED),
                changes.set_topic_permission(0, user, VHOST, "amq.topic", ALLOWED, ALLOWED),
            )
        for number, (name, arguments) in enumerate(QUEUES.items()):
            self.declare(name, arguments, group=1 + number % SHARDS)
        for name, exchange in BINDINGS:
            self.change(changes.bind_queue(0, VHOST, name, exchange, "t.a", {}, session=0))

    def declare(self, name: str, arguments: dict[str, Any], *, group: int) -> None:
        flags = {"durable": True, "exclusive": False, "auto_delete": False, "session": 0}
        self.change(changes.declare_queue(0, VHOST, name, arguments=arguments, group=group, **flags))

    # Late groups

    def hold(self, node: int, gid: int, time_ms: int) -> None:
        """The node's replica of a group, if it has one, does nothing for a time."""
        group = groups_of(self.cores[node]).get(gid)
        if group is not None and group not in self._held:
            group.__class__ = _HeldGroup
            self._held.add(group)
            self.world.after(time_ms, partial(self._release, node, group))

    def _release(self, node: int, group: Group) -> None:
        self._held.remove(group)
        group.__class__ = Group
        if groups_of(self.wake(node)).get(group.id) is group:  # the replica may have left the node
            group.touch()

    @property
    def is_holding(self) -> bool:
        return bool(self._held)

    # The shell

    def _carry_out(self, sim: SimNode, output: Any) -> None:
        delay_ms = self.rng.choice((0, 1, 1, 20)) if isinstance(output, CheckLogin | CheckAccess) else 0
        match output:
            case Fault() if self.faults is not None:
                self.faults.append(output)
            case CheckLogin():
                self.world.after(delay_ms, partial(self._check_login, sim.id, output))
            case CheckAccess():
                self.world.after(delay_ms, partial(self._check_access, sim.id, output))
            case Abort() if client := self.clients.get((sim.id, output.conn)):
                client.drop()
            case _:
                super()._carry_out(sim, output)

    def _check_login(self, node: int, request: CheckLogin) -> None:
        self.wake(node).frontend.login_result(request.conn, self._identify(node, request))

    def _identify(self, node: int, request: CheckLogin) -> Identity | str:
        user, password = request.user, request.password
        if password in (TOKEN, READING_TOKEN, BRIEF_TOKEN):
            actions = ("read",) if password == READING_TOKEN else ACTIONS
            names = [(start, "") for start in "abelmqst"]
            scopes = tuple(
                TokenScope(action, (VHOST,), name, ("", "")) for action in actions for name in names
            )
            ends_s = self.world.now_ms // 1000 + (1 if password == BRIEF_TOKEN else 3_600)
            return Identity(TOKEN_USER, Grant(scopes, (), ends_s))
        if password != PASSWORD:
            return BAD_CREDENTIALS
        if user == REMOTE_USER:
            return Identity(user, RemoteGrant(user, (), frozenset()))
        return Identity(user) if self.cores[node].metadata.accounts.user(user) else BAD_CREDENTIALS

    def _check_access(self, node: int, request: CheckAccess) -> None:
        is_down = self.rng.random() < 0.03
        answers = {
            question: None if is_down else FORBIDDEN not in (question.name, question.routing_key)
            for question in request.questions
        }
        self.wake(node).frontend.access_result(request.request_id, answers, 0)


def _is_ready(core: NodeCore) -> bool:
    is_cut_off = health_of(core).availability.readiness.is_cut_off
    return not is_cut_off and core.metadata.topology.queue(VHOST, FORBIDDEN) is not None


@cache
def _config() -> Config:
    return load(None, {"name": "n1", "data": "nowhere", "memory_bytes_max": str(1 << 30)})
