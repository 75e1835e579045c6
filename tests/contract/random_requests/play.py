"""Plays one seed: a few clients and an operator act at random, and then all must be answered and freed."""

import gc
from collections import deque
from collections.abc import Callable
from functools import cache
from importlib import import_module
from itertools import repeat
from random import Random
from types import FunctionType, ModuleType
from typing import Any

from node.broker.queues.mqtt.state import MqttState
from node.core import NodeCore
from node.session.clients.client import ClientSession
from node.session.interfaces import Fault
from tests.contract.random_requests.client import RandomClient
from tests.contract.random_requests.cluster import SHARDS, LateCluster, draw_limits
from tests.contract.random_requests.troubles import Operator
from tests.node.parts import consumers_of, context_of, transients_of
from tests.sim.checks.history import Violation

ACTS = 16
PATIENCE_MS = 9_000
"""Queues that move, and measurements of memory, take seconds. Channels and connections close by force after ten."""


def play(
    protocol: str, seed: int, *, faults: list[Fault] | None = None, log: list[str] | None = None
) -> None:
    """The same arguments give the same run. Raises Violation, or whatever has escaped from a node.

    Args:
        protocol: the name of its package in node/protocols/.
        faults: gets the bugs that nodes contain, which then do not fail the seed. All must still be freed.
        log: gets a line for all that clients send and receive.
    """
    new_client: type[RandomClient] = import_module(f"{__package__}.{protocol}").CLIENT
    rng = Random(f"{protocol} {seed}")
    limits = draw_limits(rng)
    with limits.applied():
        cluster = LateCluster(seed, limits, faults)
        _play(cluster, rng, lambda: new_client(cluster, rng, log))


def _play(cluster: LateCluster, rng: Random, connect: Callable[[], RandomClient]) -> None:
    operator = Operator(cluster, rng)
    clients = [connect() for _ in range(rng.choice((2, 3)))]
    everyone = list(clients)
    cluster.wait(rng.choice((0, 30, 30)))
    for _ in range(ACTS):
        operator.act()
        place = rng.randrange(len(clients))
        if clients[place].is_leaving or not clients[place].is_open:
            clients[place] = connect()
            everyone.append(clients[place])
        _act(clients[place], rng)
        cluster.wait(rng.choice((0, 1, 3, 10, 25)))
    operator.repair_all()
    _await_answers(cluster, everyone)
    for client in clients:
        if client.is_open and not client.is_leaving:
            client.act()
            client.leave()
    _await_answers(cluster, everyone)
    for client in everyone:
        client.has_hung_up = True
        client.drop()

    def leftovers() -> dict[str, Any]:
        operator.free_dead_letters()
        return _leftovers(cluster)

    _await_none(cluster, "something is left", leftovers)
    if cluster.faults:
        _await_none(cluster, "a session stays in memory", lambda: _reached_sessions(cluster))


def _act(client: RandomClient, rng: Random) -> None:
    client.act()
    if rng.random() < 0.05:
        client.leave()
    else:
        client.flush()
    if rng.random() < (0.03 if client.is_writable else 0.5):
        client.set_writable(is_writable=not client.is_writable)


def _await_answers(cluster: LateCluster, clients: list[RandomClient]) -> None:
    def unanswered() -> dict[str, Any]:
        waiting = [client for client in clients if client.is_open and not client.has_hung_up]
        for client in waiting:
            client.wind_up()
            client.flush()
        owed = {f"client {client.conn}": client.unanswered() for client in waiting}
        owed |= {f"cancels at n{node}": _orphans(core) for node, core in cluster.cores.items()}
        return {whose: what for whose, what in owed.items() if what}

    for client in clients:
        if not client.is_writable:
            client.set_writable(is_writable=True)
    _await_none(cluster, "no answer", unanswered)


def _orphans(core: NodeCore) -> list[int]:
    """The consumers that still wait for messages of a shard's queue that is deleted."""
    return [
        consumer.id
        for consumer in consumers_of(core).by_id.values()
        if consumer.writer is not None and consumer.group <= SHARDS
        if core.metadata.topology.queue_by_uid(consumer.uid) is None
    ]


def _await_none(cluster: LateCluster, name: str, find: Callable[[], dict[str, Any]]) -> None:
    waited_ms, step_ms = 0, 10
    while (found := find()) or cluster.is_holding or not waited_ms:
        if waited_ms > PATIENCE_MS:
            raise Violation(name, str(found))
        cluster.wait(step_ms)
        waited_ms += step_ms
        step_ms = min(2 * step_ms, 200)


def _leftovers(cluster: LateCluster) -> dict[str, Any]:
    cores = cluster.cores.items()
    return {f"{what} of n{node}": held for node, core in cores for what, held in _held(core).items() if held}


def _reached_sessions(cluster: LateCluster) -> dict[str, Any]:
    """The way to each session from the objects of a node."""
    ways: dict[int, tuple[str, ...]] = {}
    found, waiting = {}, deque((core, ()) for core in cluster.cores.values())
    while waiting:
        each, way = waiting.popleft()
        kind = type(each)
        if id(each) in ways or not _may_belong_to_a_node(kind):
            continue
        way = ways[id(each)] = (*way, kind.__name__)
        if ClientSession in kind.__mro__:  # `isinstance` is slow for an abstract class
            found[f"client {each.conn}"] = way
        else:
            inner = each.__closure__ or () if kind is FunctionType else gc.get_referents(each)
            waiting += zip(filter(gc.is_tracked, inner), repeat(way))
    return found


@cache
def _may_belong_to_a_node(kind: type) -> bool:
    return not (issubclass(kind, type | ModuleType) or kind.__module__.startswith("tests."))


def _held(core: NodeCore) -> dict[str, Any]:
    """What a node keeps only for clients that are connected."""
    frontend, context = core.frontend, context_of(core)
    return {
        "connections": frontend.connection_count,
        "channels": frontend.channel_count,
        "consumers": frontend.consumer_count,
        "consumers in queues": [
            key
            for machine in core.queues.values()
            for key in machine._engine.consumers.by_key
            if key[0]  # a link's has no node, and outlasts its connections
        ],
        "exclusive queues": list(core.queues[transients_of(core).own.id].queue_uids()),
        "owners of MQTT sessions": [
            shard.state_of(MqttState).sessions.by_node[core.node_id]
            for shard in core.shards.values()
            if core.node_id in shard.state_of(MqttState).sessions.by_node
        ],
        "open requests and waits": frontend.open_requests,
        "sessions with holders": list(context.moves.diversions.sessions),
        "commits and gets": list(context.moves.users),
        "pauses": list(context.gate.paused),
        "pending bytes": frontend.pending_bytes,
        "bytes of transactions": context.transactions.size_bytes,
        "bytes of unfinished messages": frontend.partial_bytes,
        "unread bytes": frontend.unread_bytes,
    }
