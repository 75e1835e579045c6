"""A message that always comes back lets the others of a quorum queue pass, unless somebody has asked for order."""

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.queues.state.poison import POISON_FAILURES_MIN
from node.broker.version import Behaviour
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire.methods import BasicRecover
from tests.amqp_client import Received
from tests.protocols.mqtt.session.fleet import Fleet
from tests.sim.cluster import SimCluster
from tests.sim.features.base import properties_of
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.dormant_arguments import restart
from tests.sim.scenarios.moving import arrive, begin
from tests.sim.steps import client_of, consume, declare, step, take_all

QUORUM = {"x-queue-type": "quorum"}
RETRY = {"x-delayed-retry-type": "failed", "x-delayed-retry-min": 10}
GOOD = [b"1", b"2"]


def filled(arguments: dict, cluster: SimCluster | None = None) -> SimCluster:
    cluster = cluster or formed(1, 2)
    client = client_of(cluster, 1)
    declare(cluster, client, "q", arguments, durable=True)
    for body in (b"bad", *GOOD):
        client.amqp.publish(1, "", "q", body, BasicProperties(priority=9 if body == b"bad" else 1))
    step(cluster, client, 200)
    return cluster


def work(cluster: SimCluster, way: str, rounds: int, prefetch: int = 1) -> list[bytes]:
    """In each round a new worker acks until it meets the bad message, and fails. Returns what was acked."""
    done = []
    for _ in range(rounds):
        client = client_of(cluster, 1)
        client.amqp.qos(1, prefetch)
        client.amqp.consume(1, "q", "worker")
        client.amqp.cancel(1, "worker")
        step(cluster, client, 100)
        for received in [each for each in client.events if isinstance(each, Received)]:
            tag = received.method.delivery_tag
            if received.body != b"bad":
                done.append(received.body)
                client.amqp.ack(1, tag)
                continue
            if way == "recover":
                client.amqp.send(1, BasicRecover(requeue=True))
            elif way == "close":
                client.amqp.close_channel(1)
            elif way != "crash":
                getattr(client.amqp, way)(1, tag)
            break
        step(cluster, client, 100)
        cluster.disconnect(client)
    return done


@pytest.mark.rotates("way", 2)
@pytest.mark.parametrize("way", ["nack", "reject", "recover", "close", "crash"])
def test_others_pass_after_twenty_failures_and_the_message_stays(way: str) -> None:
    cluster = filled(QUORUM)
    assert work(cluster, way, POISON_FAILURES_MIN) == []
    assert work(cluster, way, 3) == GOOD
    assert take_all(cluster, client_of(cluster, 1), "q") == [b"bad"]


@pytest.mark.rotates("more", 2)
@pytest.mark.parametrize(
    "more",
    [
        {"x-quorum-priorities": True},
        {"x-unlimited-returns": True},
        {"x-fair-by": "routing-key"},
        {"x-max-unacked": 5},
        {"x-delivery-limit": -1},
        RETRY,
    ],
    ids=str,
)
def test_other_arguments_keep_nothing_behind_it(more: dict) -> None:
    assert work(filled(QUORUM | more), "nack", POISON_FAILURES_MIN + 2) == GOOD


@pytest.mark.rotates("more", 1)
@pytest.mark.parametrize("more", [{}, RETRY, {"x-quorum-priorities": True}], ids=str)
def test_messages_pass_that_have_failed_with_it_in_each_crash(more: dict) -> None:
    assert work(filled(QUORUM | more), "crash", POISON_FAILURES_MIN + 1, prefetch=10) == GOOD


@pytest.mark.parametrize(
    "arguments",
    [
        {},
        QUORUM | {"x-delivery-limit": 50},
        QUORUM | {"x-single-active-consumer": True},
        QUORUM | {"x-order-by": "routing-key"},
    ],
    ids=str,
)
def test_any_other_queue_keeps_its_order(arguments: dict) -> None:
    cluster = filled(arguments)
    assert work(cluster, "nack", POISON_FAILURES_MIN + 2) == []
    assert consume(cluster, 1, "q") == [b"bad", *GOOD]


def test_delivery_limit_that_is_set_later_removes_it_at_its_next_failure() -> None:
    cluster = filled(QUORUM)
    work(cluster, "nack", POISON_FAILURES_MIN)
    policy = changes.set_policy(0, "/", "limit", pattern="", definition={"delivery-limit": 5})
    cluster.cores[1].submit(METADATA_GROUP, policy)
    assert work(cluster, "nack", 4) == GOOD
    assert take_all(cluster, client_of(cluster, 1), "q") == []


def test_place_and_count_survive_a_restart_and_a_move() -> None:
    cluster = filled(QUORUM)
    work(cluster, "nack", POISON_FAILURES_MIN)
    restart(cluster)
    arrive(cluster, begin(cluster)[1])
    client = client_of(cluster, 1)
    client.amqp.consume(1, "q")
    step(cluster, client, 200)
    received = [each for each in client.events if isinstance(each, Received)]
    counts = [(each.body, (properties_of(each).headers or {}).get("x-delivery-count")) for each in received]
    assert counts == [(b"1", None), (b"2", None), (b"bad", POISON_FAILURES_MIN)]


def test_queue_keeps_its_order_until_all_nodes_know_the_rule() -> None:
    cluster = filled(QUORUM, Fleet(1, shards=2, upgraded_from=Behaviour.RELEASE_1_2).cluster)
    assert work(cluster, "nack", POISON_FAILURES_MIN + 2) == []
    restart(cluster)
    assert work(cluster, "nack", 3) == GOOD
