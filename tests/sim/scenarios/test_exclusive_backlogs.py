"""The backlog of a queue in a node's memory is bounded, holds up only its own publishers, and loses nothing."""

from collections.abc import Iterable
from typing import Any

import pytest

from node.management.alarms.backlogs import HELD_ALARM_MS
from node.management.memory_holders import MemoryHolders
from node.management.view.node import NodeView
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.flow_control.memory_guard import HEADROOM_RESERVES
from node.session.publishing.held_queues import HOLD_MS
from node.session.topology import direct_reply
from tests.amqp_client import Confirmed, Received
from tests.management.advice import advice_of
from tests.management.api.simulated import apis_of
from tests.node.parts import context_of, transients_of
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.steps import client_of, declare, publish, started, step, wait

POOL_BYTES, RESERVE_BYTES = 1 << 20, 128 << 10
BODY = bytes(32 << 10)
FLOOD = 3 * POOL_BYTES // len(BODY)


def small_cluster(nodes: int = 1) -> SimCluster:
    """Its nodes measure their memory once, while their queues are empty."""
    cluster = started(nodes, 1)
    for core in cluster.cores.values():
        core.memory_reports.report(2 * POOL_BYTES + HEADROOM_RESERVES * RESERVE_BYTES, RESERVE_BYTES)
    wait(cluster, 1_000)
    return cluster


def subscriber(cluster: SimCluster, name: str, exchange: str = "", *, no_ack: bool = False) -> SimClient:
    """A client of node 1. Unless it needs no acks, it stalls after one message."""
    client = client_of(cluster, 1)
    declare(cluster, client, name, exclusive=True)
    if exchange:
        client.amqp.bind(1, name, exchange, "")
    client.amqp.send(1, m.BasicQos(prefetch_count=1))
    client.amqp.consume(1, name, no_ack=no_ack)
    step(cluster, client, 100)
    return client


def flood(
    cluster: SimCluster,
    client: SimClient,
    key: str,
    body: bytes = BODY,
    properties: BasicProperties | None = None,
    *,
    exchange: str = "",
) -> int:
    """Publish one at a time, until a message is not confirmed. Returns how many were."""
    for count in range(FLOOD):
        client.amqp.publish(1, exchange, key, body, properties or BasicProperties())
        step(cluster, client, 20)
        if confirmed(client) <= count:
            return count
    return FLOOD


def confirmed(client: SimClient) -> int:
    return sum([len(each.seqs) for each in client.events if isinstance(each, Confirmed) and each.ok])


def received(client: SimClient) -> list[Any]:
    return [each for each in client.events if isinstance(each, Received)]


def catch_up(cluster: SimCluster, clients: Iterable[SimClient]) -> None:
    for client in clients:
        acked = 0
        while (count := len(received(client))) > acked:
            client.amqp.ack(1, acked := count, multiple=True)
            step(cluster, client, 20)
            if len(received(client)) == acked:
                wait(cluster, 1_000)


def memory_bytes(cluster: SimCluster) -> int:
    return transients_of(cluster.cores[1]).own.memory_bytes


@pytest.mark.parametrize("node", [1, 2])
def test_stalled_subscriber_holds_up_only_its_publishers_and_later_gets_all(node: int) -> None:
    cluster = small_cluster(3)
    slow, fast = subscriber(cluster, "slow"), subscriber(cluster, "fast")
    publisher, bystander = client_of(cluster, node), client_of(cluster, node)
    count = flood(cluster, publisher, "slow")
    wait(cluster, 2 * HOLD_MS)
    assert POOL_BYTES // 3 < memory_bytes(cluster) < POOL_BYTES
    assert (confirmed(publisher), publish(cluster, bystander, "fast", 3)) == (count, [True] * 3)
    catch_up(cluster, [slow, fast])
    assert (confirmed(publisher), len(received(slow)), memory_bytes(cluster)) == (count + 1, count + 1, 0)


def test_hold_goes_round_a_broken_link() -> None:
    cluster = small_cluster(3)
    subscriber(cluster, "slow")
    cluster.world.cut(1, 2)
    cluster.world.cut(2, 1)
    wait(cluster, 5_000)
    assert 0 < flood(cluster, client_of(cluster, 2), "slow") < FLOOD
    assert POOL_BYTES // 3 < memory_bytes(cluster) < POOL_BYTES


def test_node_without_room_takes_no_more_of_what_others_have_routed_and_loses_none_of_it() -> None:
    cluster = small_cluster(3)
    slow, publisher, late = subscriber(cluster, "slow"), client_of(cluster, 2), client_of(cluster, 3)
    count = flood(cluster, publisher, "slow")
    declare(cluster, slow, "second", exclusive=True)
    cluster.cores[1].memory_reports.report(0, RESERVE_BYTES)
    wait(cluster, 500)
    before_bytes = memory_bytes(cluster)
    assert (publish(cluster, late, "second", ms=3_000), memory_bytes(cluster)) == ([], before_bytes)
    catch_up(cluster, [slow])
    wait(cluster, 3_000)
    assert (confirmed(publisher), confirmed(late)) == (count + 1, 1)


def test_headers_count_as_bodies_do() -> None:
    cluster = small_cluster()
    subscriber(cluster, "slow")
    flood(cluster, client_of(cluster, 1), "slow", b"", BasicProperties(headers={"filler": BODY}))
    assert POOL_BYTES // 3 < memory_bytes(cluster) < POOL_BYTES


def test_tiny_messages_that_keep_the_entries_of_large_ones_hold_up_their_own_publisher() -> None:
    cluster = small_cluster()
    _, fast = subscriber(cluster, "slow"), subscriber(cluster, "fast", no_ack=True)
    client = client_of(cluster, 1)
    for _ in range(FLOOD // 2):
        client.amqp.publish(1, "", "slow", b"")
        client.amqp.publish(1, "", "fast", BODY)
        step(cluster, client, 20)
    assert POOL_BYTES // 3 < memory_bytes(cluster) < POOL_BYTES
    assert flood(cluster, client_of(cluster, 1), "fast") == FLOOD < len(received(fast))


def test_queues_of_a_fanout_share_one_bound() -> None:
    cluster = small_cluster()
    subscribers = [subscriber(cluster, f"q{number}", "amq.fanout") for number in range(8)]
    count = flood(cluster, client_of(cluster, 1), "", exchange="amq.fanout")
    assert POOL_BYTES // 3 < count * len(BODY) < memory_bytes(cluster) < POOL_BYTES
    catch_up(cluster, subscribers)
    assert {len(received(each)) for each in subscribers} == {count + 1}


def test_subscribers_that_stall_one_after_the_other_leave_room_for_one_that_reads() -> None:
    cluster = small_cluster()
    for number in range(8):
        subscriber(cluster, f"q{number}")
        flood(cluster, client_of(cluster, 1), f"q{number}")
    assert memory_bytes(cluster) < POOL_BYTES + 2 * RESERVE_BYTES
    subscriber(cluster, "fast")
    assert publish(cluster, client_of(cluster, 1), "fast", 3) == [True] * 3


def test_direct_replies_are_bounded() -> None:
    cluster = small_cluster(3)
    requester, server = client_of(cluster, 1), client_of(cluster, 2)
    requester.amqp.consume(1, direct_reply.QUEUE, no_ack=True)
    step(cluster, requester)
    cluster.cores[1].frontend.unread(requester.conn, 2 << 20)
    (consumer,) = context_of(cluster.cores[1]).consumers.by_id.values()
    assert 0 < flood(cluster, server, direct_reply.address(1, consumer.uid)) < FLOOD
    assert POOL_BYTES // 3 < memory_bytes(cluster) < POOL_BYTES


def test_dead_letters_wait_for_the_subscriber_while_other_targets_get_theirs() -> None:
    cluster = small_cluster()
    slow, client = subscriber(cluster, "slow", "amq.fanout"), client_of(cluster, 1)
    fast = subscriber(cluster, "fast", "amq.fanout", no_ack=True)
    declare(cluster, client, "source", {"x-message-ttl": 0, "x-dead-letter-exchange": "amq.fanout"})
    assert flood(cluster, client, "source") == FLOOD
    wait(cluster, 2_000)
    assert (len(received(fast)), memory_bytes(cluster) < POOL_BYTES) == (FLOOD, True)
    catch_up(cluster, [slow])
    assert len(received(slow)) == FLOOD


def test_events_for_the_subscriber_are_dropped_and_counted() -> None:
    cluster = small_cluster()
    slow, client = subscriber(cluster, "slow"), client_of(cluster, 1)
    slow.amqp.bind(1, "slow", "amq.rabbitmq.event", "queue.created")
    step(cluster, slow)
    flood(cluster, client_of(cluster, 1), "slow")
    before_bytes = memory_bytes(cluster)
    declare(cluster, client, "new")
    assert (memory_bytes(cluster), context_of(cluster.cores[1]).events.sender.dropped) == (
        before_bytes,
        1,
    )


def test_subscriber_that_also_publishes_can_still_catch_up() -> None:
    """Its acks would wait behind its message."""
    cluster = small_cluster()
    slow = subscriber(cluster, "slow")
    count = flood(cluster, client_of(cluster, 1), "slow")
    slow.amqp.publish(1, "", "slow", b"mine")
    step(cluster, slow)
    assert publish(cluster, client_of(cluster, 1), "slow") == []
    catch_up(cluster, [slow])
    assert len(received(slow)) == count + 3


def test_subscriber_that_publishes_as_much_as_it_consumes_never_waits() -> None:
    """It puts each message back at the end of its queue, which others have filled."""
    cluster = small_cluster()
    slow, other = subscriber(cluster, "slow"), client_of(cluster, 1)
    flood(cluster, other, "slow")
    for tag in range(1, FLOOD):
        assert len(received(slow)) == tag
        slow.amqp.publish(1, "", "slow", BODY)
        step(cluster, slow, 20)
        slow.amqp.ack(1, tag)
        step(cluster, slow, 20)
    assert confirmed(slow) == FLOOD - 1
    assert memory_bytes(cluster) < POOL_BYTES


def test_subscriber_that_floods_its_own_queue_is_held_up_and_can_hang_up() -> None:
    cluster = small_cluster()
    slow = subscriber(cluster, "slow")
    assert flood(cluster, slow, "slow") < FLOOD
    assert memory_bytes(cluster) < POOL_BYTES
    cluster.cores[1].frontend.disconnect(slow.conn)
    wait(cluster, 2_000)
    assert (cluster.cores[1].metadata.topology.queue("/", "slow"), memory_bytes(cluster)) == (None, 0)


def test_publishers_that_are_held_up_leave_the_budget_of_the_node_to_others() -> None:
    cluster = small_cluster()
    subscriber(cluster, "slow")
    flood(cluster, client_of(cluster, 1), "slow")
    for client in [client_of(cluster, 1) for _ in range(8)]:
        client.amqp.publish(1, "", "slow", 4 * BODY)
        step(cluster, client, 20)
    bystander = client_of(cluster, 1)
    declare(cluster, bystander, "stored")
    assert flood(cluster, bystander, "stored", 4 * BODY) == FLOOD


def test_alarms_name_the_queue_and_end_with_its_connection() -> None:
    cluster = small_cluster()
    slow, publisher = subscriber(cluster, "slow"), client_of(cluster, 1)
    count, api, core = flood(cluster, publisher, "slow"), apis_of(cluster)[1], cluster.cores[1]

    def alarm() -> str:
        return "".join(
            [each.text for each in api.node.status.status().alarms if each.name == "slow_subscriber"]
        )

    holders = MemoryHolders(NodeView(core))
    assert holders.present().full.startswith(
        "messages in exclusive queues (0.5 MiB, 100 % of it in queue 'slow'"
    )
    assert not alarm()
    with advice_of("slow_subscriber", alarm, lambda _: wait(cluster, 2 * HELD_ALARM_MS)) as text:
        assert "exclusive queue 'slow'" in text
        assert "`warren connections close " in text
        core.frontend.close(slow.conn, "it does not read")
    assert confirmed(publisher) == count + 1
