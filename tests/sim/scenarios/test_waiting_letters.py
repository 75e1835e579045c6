"""Dead letters that wait outlast the death of nodes, the move of their queue and a restore, and then arrive once."""

import random
from collections import Counter
from typing import Any

import pytest

from cluster.types import METADATA_GROUP
from node.broker.queues.state import waiting_letters
from node.protocols.amqp091.wire.methods import QueueUnbind
from node.session.forwarding.dead_letter_windows import AWAY_MS
from node.session.publishing.held_queues import HOLD_MS
from tests.amqp_client import Received
from tests.management.api.simulated import apis_of
from tests.node.parts import known_leader, replica_at
from tests.sim.backups import RestoredCluster, begin, finish
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.standby.cuts import Cuts
from tests.sim.standby.site import Site, promoted
from tests.sim.steps import FULL, client_of, declare, publish, record_of, step, until, wait

BODIES = [b"%d" % number for number in range(6)]
EXPIRING = {"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
TARGETS = pytest.mark.parametrize("target", [None, FULL], ids=["missing", "full"])

pytestmark = pytest.mark.rotates("target", 1)


def with_waiting(target: dict[str, Any] | None) -> SimCluster:
    """The queue `q` has `BODIES` for the queue `dead`, which is missing if it has no arguments."""
    cluster = formed(3, 2)
    client = client_of(cluster, 1)
    if target is not None:
        declare(cluster, client, "dead", target, durable=True)
    declare(cluster, client, "q", EXPIRING, durable=True)
    for body in BODIES:
        client.amqp.publish(1, "", "q", body)
        step(cluster, client, 100)
    return cluster


def read_dead(cluster: SimCluster, target: dict[str, Any] | None) -> list[bytes]:
    reader = client_of(cluster, cluster.running()[0])
    declare(cluster, reader, "dead", target, durable=True)
    reader.amqp.consume(1, "dead", "r", no_ack=True)
    step(cluster, reader, 10_000)
    return [event.body for event in reader.events if isinstance(event, Received)]


@TARGETS
def test_next_leader_takes_them_up(target: dict[str, Any] | None) -> None:
    cluster = with_waiting(target)
    cluster.crash(known_leader(cluster.cores[1], record_of(cluster).group))
    wait(cluster, 5_000)
    assert read_dead(cluster, target) == BODIES


@TARGETS
def test_they_move_with_their_queue(target: dict[str, Any] | None) -> None:
    cluster = with_waiting(target)
    other = 3 - record_of(cluster).group
    assert apis_of(cluster)[1]("POST", "queues/%2F/q/move", {"shard": other}).status < 300
    until(cluster, lambda: record_of(cluster).group == other)
    assert read_dead(cluster, target) == BODIES


@TARGETS
def test_restored_backup_has_them(target: dict[str, Any] | None) -> None:
    cluster = with_waiting(target)
    restored = RestoredCluster(finish(cluster, 2, begin(cluster, 2)))
    wait(restored, 1_500)
    assert read_dead(restored, target) == BODIES


@TARGETS
def test_promoted_standby_has_them(target: dict[str, Any] | None) -> None:
    cuts = Cuts()
    with cuts.noting():
        cluster = with_waiting(target)
        cuts.watch(cluster.world)
        standby = Site(cluster, cuts, random.Random(1), Counter(), pause_ms_max=100)
        until(cluster, lambda: standby.held)
        client = client_of(cluster, 1)
        client.amqp.publish(1, "", "q", b"in a later round")
        step(cluster, client)
        sent_step = cluster.world.steps
        until(cluster, lambda: standby.has_round_since(sent_step))
    copy = standby.promote()
    assert copy is not None
    successor = promoted(copy)
    wait(successor, 1_500)
    assert read_dead(successor, target) == [*BODIES, b"in a later round"]


def test_next_leader_gives_released_letters_to_no_temporary_queue() -> None:
    cluster = formed(3, 1)
    client = client_of(cluster, 1)
    declare(cluster, client, "q", EXPIRING | {"x-dead-letter-exchange": "later"}, durable=True)
    assert publish(cluster, client, "q", 3) == [True] * 3
    leader = known_leader(cluster.cores[1], record_of(cluster).group)
    watcher = client_of(cluster, leader % 3 + 1)
    watcher.amqp.declare_exchange(1, "later", "fanout")
    declare(cluster, watcher, "watch", exclusive=True)
    declare(cluster, watcher, "dead", durable=True)
    watcher.amqp.bind(1, "watch", "later", "")
    watcher.amqp.consume(1, "watch", "w", no_ack=True)
    watcher.amqp.bind(1, "dead", "later", "")
    watcher.flush()
    record = record_of(cluster)
    machine = replica_at(cluster.cores[leader], record.group).machine
    until(cluster, lambda: record.uid in machine.with_dead_letters)
    cluster.crash(leader)
    step(cluster, watcher, 5_000)
    assert len(read_dead(cluster, None)) == 3
    assert not [event for event in watcher.events if isinstance(event, Received)]


class ArrivedTwiceError(Exception):
    """Only this is expected, so that a story that has drifted fails."""


RENUMBERED = pytest.mark.xfail(
    raises=ArrivedTwiceError, strict=True, reason="a letter that has waited for a route gets a new number"
)


@pytest.mark.parametrize(
    "is_unbound", [pytest.param(False, id="bound"), pytest.param(True, id="bound anew", marks=RENUMBERED)]
)
def test_letter_arrives_once_if_its_leader_dies_before_it_reports_the_arrival(is_unbound: bool) -> None:
    cluster = formed(3, 3)
    survivor = known_leader(cluster.cores[1], METADATA_GROUP)  # so an unbinding needs no election
    client = client_of(cluster, survivor)
    declare(cluster, client, "dead", durable=True)
    arguments = EXPIRING | {"x-dead-letter-exchange": "amq.direct", "x-dead-letter-strategy": "at-least-once"}
    declare(cluster, client_of(cluster, survivor % 3 + 1), "q", arguments, durable=True)
    leader = known_leader(cluster.cores[1], record_of(cluster).group)
    assert leader != survivor
    target_log = replica_at(cluster.cores[survivor], record_of(cluster, "dead").group).raft.log
    index_before = target_log.last_index
    client.amqp.bind(1, "dead", "amq.direct", "dead")
    client.amqp.publish(1, "", "q", b"once")
    client.flush()
    until(cluster, lambda: target_log.last_index > index_before)
    cluster.crash(leader)
    if is_unbound:
        client.amqp.send(1, QueueUnbind(queue="dead", exchange="amq.direct", routing_key="dead"))
    step(cluster, client, 5_000)
    client.amqp.bind(1, "dead", "amq.direct", "dead")
    step(cluster, client)
    bodies = read_dead(cluster, None)
    if bodies == [b"once"] * 2:
        raise ArrivedTwiceError
    assert bodies == [b"once"]


def test_hold_reaches_a_node_without_a_replica_and_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting_letters, "WAITING_MAX", 2)
    cluster = formed(5, 3)
    declare(
        cluster,
        client_of(cluster, 1),
        "q",
        EXPIRING | {"x-dead-letter-strategy": "at-least-once"},
        durable=True,
    )
    client = client_of(cluster, cluster.gateways(record_of(cluster).group)[0])
    assert publish(cluster, client, "q", 2, ms=1_000) == [True] * 2
    assert publish(cluster, client, "q", ms=3 * HOLD_MS) == []
    assert len(read_dead(cluster, None)) == 3


def test_exclusive_target_on_a_dead_node_holds_up_no_other() -> None:
    cluster = formed(3, 1)
    client = client_of(cluster, 1)
    declare(cluster, client, "q", {"x-message-ttl": 0, "x-dead-letter-exchange": "amq.direct"}, durable=True)
    leader = known_leader(cluster.cores[1], record_of(cluster).group)
    client, owner = client_of(cluster, leader), client_of(cluster, leader % 3 + 1)
    declare(cluster, client, "dead", durable=True)
    declare(cluster, owner, "own", exclusive=True)
    client.amqp.bind(1, "q", "amq.fanout", "")
    for each, name in ((client, "dead"), (owner, "own")):
        each.amqp.bind(1, name, "amq.direct", name)
        step(cluster, each)
    cluster.crash(leader % 3 + 1)
    for name in ("own", "dead"):
        client.amqp.publish(1, "amq.fanout", name, name.encode())
    step(cluster, client, AWAY_MS)
    assert read_dead(cluster, None) == [b"dead"]
