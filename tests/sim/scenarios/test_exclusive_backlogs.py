"""The backlog of an exclusive queue goes to the node's disk, holds up nobody, and loses nothing."""

from collections.abc import Callable, Iterable
from typing import Any

import pytest

from cluster.replication.steps import finish
from node.broker.queues.state import refcounts
from node.control.exclusive_backlogs import DISK_WAIT_MS_MAX, SHARE_DIVISOR
from node.management.alarms.backlogs import BACKLOG_ALARM_MS
from node.management.memory_holders import MemoryHolders
from node.management.view.node import NodeView
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.flow_control.memory_guard import HEADROOM_RESERVES
from node.session.topology import direct_reply
from tests.amqp_client import ChannelGone, Confirmed, Received
from tests.management.advice import advice_of
from tests.management.api.simulated import apis_of
from tests.node.parts import backlogs_of, context_of
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, declare, publish, step, wait
from tests.sweeps import sweep

SHARE_BYTES, RESERVE_BYTES = 512 << 10, 128 << 10
BODY = bytes(16 << 10)
FLOOD = 3 * SHARE_BYTES // len(BODY)


def small_cluster(nodes: int = 1) -> SimCluster:
    """Its nodes measure their memory once, while their queues are empty."""
    cluster = formed(nodes, 1)
    for core in cluster.cores.values():
        core.memory_reports.report(
            SHARE_DIVISOR * SHARE_BYTES + HEADROOM_RESERVES * RESERVE_BYTES, RESERVE_BYTES
        )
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
    """Publish numbered messages one at a time, until one is not confirmed. Returns how many were."""
    before = confirmed(client)
    for count in range(FLOOD):
        client.amqp.publish(1, exchange, key, bytes([count]) + body, properties or BasicProperties())
        step(cluster, client, 20)
        if confirmed(client) - before <= count:
            return count
    return FLOOD


def numbers(client: SimClient) -> list[int]:
    return [each.body[0] for each in received(client)]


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
    return backlogs_of(cluster.cores[1]).memory_bytes


def disk_bytes(cluster: SimCluster) -> int:
    return cluster.spill_files[1].size_bytes


def alarm_of(cluster: SimCluster) -> Callable[[], str]:
    status = apis_of(cluster)[1].node.status
    return lambda: "".join([each.text for each in status.status().alarms if each.name == "slow_subscriber"])


@pytest.mark.parametrize("node", sweep([1, 2], sample=[2]))
def test_stalled_subscriber_holds_up_nobody_and_later_gets_all_in_order(node: int) -> None:
    cluster = small_cluster(3)
    slow = subscriber(cluster, "slow")
    assert flood(cluster, client_of(cluster, node), "slow") == FLOOD
    assert memory_bytes(cluster) <= SHARE_BYTES < disk_bytes(cluster)
    catch_up(cluster, [slow])
    assert [each.body for each in received(slow)] == [bytes([number]) + BODY for number in range(FLOOD)]
    assert (memory_bytes(cluster), disk_bytes(cluster)) == (0, 0)


def test_subscriber_that_keeps_up_never_reaches_the_disk() -> None:
    cluster = small_cluster()
    fast = subscriber(cluster, "fast", no_ack=True)
    flood(cluster, client_of(cluster, 1), "fast", properties=BasicProperties(expiration="60000"))
    assert (len(received(fast)), cluster.spill_files[1].written_bytes) == (FLOOD, 0)


def test_unacknowledged_messages_go_to_the_disk_and_come_back_after_a_nack() -> None:
    cluster = small_cluster()
    client = client_of(cluster, 1)
    declare(cluster, client, "own", exclusive=True)
    client.amqp.consume(1, "own")
    assert flood(cluster, client, "own") == FLOOD
    assert memory_bytes(cluster) <= SHARE_BYTES
    client.amqp.send(1, m.BasicNack(FLOOD, multiple=True, requeue=True))
    step(cluster, client, 3_000)
    assert numbers(client) == 2 * list(range(FLOOD))


def test_headers_count_as_bodies_do() -> None:
    cluster = small_cluster()
    subscriber(cluster, "slow")
    flood(cluster, client_of(cluster, 1), "slow", b"", BasicProperties(headers={"filler": BODY}))
    assert memory_bytes(cluster) <= SHARE_BYTES < disk_bytes(cluster)


def test_queues_of_a_fanout_share_one_copy_on_the_disk() -> None:
    cluster = small_cluster()
    subscribers = [subscriber(cluster, f"q{number}", "amq.fanout") for number in range(3)]
    assert flood(cluster, client_of(cluster, 1), "", exchange="amq.fanout") == FLOOD
    assert SHARE_BYTES < disk_bytes(cluster) < FLOOD * len(BODY)
    catch_up(cluster, subscribers)
    assert [numbers(each) for each in subscribers] == 3 * [list(range(FLOOD))]


def test_direct_replies_go_to_the_disk() -> None:
    cluster = small_cluster(3)
    requester, server = client_of(cluster, 1), client_of(cluster, 2)
    requester.amqp.consume(1, direct_reply.QUEUE, no_ack=True)
    step(cluster, requester)
    cluster.cores[1].frontend.unread(requester.conn, 2 << 20)
    (consumer,) = context_of(cluster.cores[1]).consumers.by_id.values()
    assert flood(cluster, server, direct_reply.address(1, consumer.uid)) == FLOOD
    assert memory_bytes(cluster) <= SHARE_BYTES < disk_bytes(cluster)


def test_dead_letters_and_events_reach_a_queue_that_is_far_behind() -> None:
    cluster = small_cluster()
    slow, client = subscriber(cluster, "slow", "amq.fanout"), client_of(cluster, 1)
    declare(cluster, client, "source", {"x-message-ttl": 0, "x-dead-letter-exchange": "amq.fanout"})
    slow.amqp.bind(1, "slow", "amq.rabbitmq.event", "queue.created")
    step(cluster, slow)
    flood(cluster, client, "source")
    declare(cluster, client, "new")
    assert disk_bytes(cluster) > SHARE_BYTES
    catch_up(cluster, [slow])
    assert len(received(slow)) == FLOOD + 1


def test_spilled_messages_expire_into_their_dead_letter_queue() -> None:
    cluster = small_cluster()
    client, reader = client_of(cluster, 1), subscriber(cluster, "dead", "amq.fanout", no_ack=True)
    arguments = {"x-message-ttl": 5_000, "x-dead-letter-exchange": "amq.fanout"}
    declare(cluster, client, "own", arguments, exclusive=True)
    flood(cluster, client, "own")
    assert disk_bytes(cluster) > SHARE_BYTES
    wait(cluster, 8_000)
    assert (numbers(reader), disk_bytes(cluster)) == (list(range(FLOOD)), 0)


def test_spilled_messages_keep_their_priorities_and_can_be_got() -> None:
    cluster = small_cluster()
    client = client_of(cluster, 1)
    declare(cluster, client, "own", {"x-max-priority": 3}, exclusive=True)
    for priority in (1, 2):
        flood(cluster, client, "own", BODY + bytes([priority]), BasicProperties(priority=priority))
    client.amqp.send(1, m.BasicGet(queue="own", no_ack=True))
    step(cluster, client, 100)
    client.amqp.consume(1, "own", no_ack=True)
    step(cluster, client, 3_000)
    assert numbers(client) == 2 * list(range(FLOOD))
    assert [each.body[-1] for each in received(client)] == FLOOD * [2] + FLOOD * [1]


@pytest.mark.parametrize("method", [m.QueuePurge(queue="own"), m.QueueDelete(queue="own")], ids=type)
def test_all_space_comes_back_without_a_further_command(method: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """A large backlog is released over many turns."""
    monkeypatch.setattr(refcounts, "DEAD_PER_TAKE_MAX", 4)
    cluster = small_cluster()
    client = client_of(cluster, 1)
    declare(cluster, client, "own", exclusive=True)
    flood(cluster, client, "own")
    client.amqp.send(1, method)
    step(cluster, client, 200)
    assert (memory_bytes(cluster), disk_bytes(cluster)) == (0, 0)


def test_few_messages_of_a_stalled_queue_do_not_keep_the_space_of_a_deleted_one() -> None:
    cluster = small_cluster()
    slow, other, client = subscriber(cluster, "slow"), subscriber(cluster, "other"), client_of(cluster, 1)
    for number in range(FLOOD):
        for queue, body in (("slow", bytes([number])), ("other", BODY)):
            client.amqp.publish(1, "", queue, body)
            step(cluster, client, 20)
    assert disk_bytes(cluster) > SHARE_BYTES
    cluster.cores[1].frontend.close(other.conn, "it does not read")
    wait(cluster, 4_000)
    assert disk_bytes(cluster) < len(BODY)
    catch_up(cluster, [slow])
    assert numbers(slow) == list(range(FLOOD))


def test_small_messages_do_not_keep_the_large_ones_of_their_entries_on_the_disk() -> None:
    cluster = small_cluster()
    slow, fast, client = subscriber(cluster, "slow"), subscriber(cluster, "fast"), client_of(cluster, 1)
    for number in range(FLOOD):
        client.amqp.publish(1, "", "slow", bytes([number]))
        client.amqp.publish(1, "", "fast", BODY)
        step(cluster, client, 20)
    assert disk_bytes(cluster) > SHARE_BYTES
    catch_up(cluster, [fast])
    wait(cluster, 10_000)
    assert disk_bytes(cluster) < len(BODY)
    catch_up(cluster, [slow])
    assert numbers(slow) == list(range(FLOOD))


def test_survey_says_which_queues_keep_the_disk() -> None:
    cluster = small_cluster()
    for name, exchange in (("first", "amq.fanout"), ("second", "amq.fanout"), ("alone", "")):
        subscriber(cluster, name, exchange)
    flood(cluster, client_of(cluster, 1), "", exchange="amq.fanout")
    flood(cluster, client_of(cluster, 1), "alone")
    core = cluster.cores[1]
    shares = {
        tuple(sorted([core.metadata.topology.queue_by_uid(uid).name for uid in uids])): size_bytes
        for uids, size_bytes in finish(backlogs_of(core).survey()).items()
    }
    total_bytes = backlogs_of(core).disk_bytes  # a share of the second flood is still in memory
    assert shares == pytest.approx(
        {("first", "second"): total_bytes * 3 / 5, ("alone",): total_bytes * 2 / 5}, rel=0.05
    )


def test_publishers_wait_for_a_slow_disk_but_not_for_a_stalled_one() -> None:
    cluster = small_cluster()
    slow, client, file = subscriber(cluster, "slow"), client_of(cluster, 1), cluster.spill_files[1]
    file.is_stalled = True
    count = flood(cluster, client, "slow")
    assert (count < FLOOD, memory_bytes(cluster) < 2 * SHARE_BYTES) == (True, True)
    wait(cluster, DISK_WAIT_MS_MAX)
    assert (confirmed(client), flood(cluster, client, "slow")) == (count + 1, FLOOD)
    file.resume()
    wait(cluster, 1_000)
    assert memory_bytes(cluster) <= SHARE_BYTES
    catch_up(cluster, [slow])
    assert numbers(slow) == [*range(count + 1), *range(FLOOD)]


def test_backlog_stays_in_memory_while_the_disk_fails_and_the_alarm_says_so() -> None:
    cluster = small_cluster()
    slow, file = subscriber(cluster, "slow"), cluster.spill_files[1]
    file.error = "No space left on device"
    assert flood(cluster, client_of(cluster, 1), "slow") == FLOOD
    assert "stay in memory, because the disk takes no more (No space left on device)" in alarm_of(cluster)()
    catch_up(cluster, [slow])
    assert (numbers(slow), memory_bytes(cluster)) == (list(range(FLOOD)), 0)


def test_node_without_disk_and_memory_takes_no_more_of_what_others_have_routed_and_loses_none_of_it() -> None:
    cluster = small_cluster(3)
    slow, late = subscriber(cluster, "slow"), client_of(cluster, 3)
    cluster.spill_files[1].error = "Input/output error"
    flood(cluster, client_of(cluster, 2), "slow")
    cluster.cores[1].memory_reports.report(0, RESERVE_BYTES)
    before_bytes = memory_bytes(cluster)
    assert (publish(cluster, late, "slow", ms=3_000), memory_bytes(cluster)) == ([], before_bytes)
    cluster.spill_files[1].resume()
    wait(cluster, 3_000)
    catch_up(cluster, [slow])
    assert (confirmed(late), len(received(slow))) == (1, FLOOD + 1)


def test_damaged_message_is_skipped_and_reported() -> None:
    cluster = small_cluster()
    slow = subscriber(cluster, "slow")
    flood(cluster, client_of(cluster, 1), "slow")
    parts = list(cluster.spill_files[1].extents.values())[10]
    parts[-1] = parts[-1][:-1] + b"?"
    catch_up(cluster, [slow])
    assert numbers(slow) == [number for number in range(FLOOD) if number != 10]
    assert "were lost, because the disk did not return them" in alarm_of(cluster)()


def test_alarms_name_the_queue_and_end_with_its_connection() -> None:
    cluster = small_cluster()
    slow, core, alarm = subscriber(cluster, "slow"), cluster.cores[1], alarm_of(cluster)
    flood(cluster, client_of(cluster, 1), "slow")
    holders = MemoryHolders(NodeView(core))
    assert holders.present().full.startswith(
        "messages in exclusive queues (0.5 MiB, 100 % of it in queue 'slow'"
    )
    assert not alarm()
    with advice_of("slow_subscriber", alarm, lambda _: wait(cluster, BACKLOG_ALARM_MS + 2_000)) as text:
        assert "take 1 MiB of this node's disk, and the largest is that of exclusive queue 'slow'" in text
        assert "`warren connections close " in text
        core.frontend.close(slow.conn, "it does not read")


def test_queue_can_be_deleted_while_a_get_waits_for_the_disk() -> None:
    cluster = small_cluster()
    client = client_of(cluster, 1)
    declare(cluster, client, "own", exclusive=True)
    cluster.spill_files[1].has_slow_reads = True
    flood(cluster, client, "own")
    client.amqp.send(2, m.ChannelOpen())
    client.amqp.send(1, m.BasicGet(queue="own"))
    step(cluster, client, 100)
    client.amqp.send(2, m.QueueDelete(queue="own"))
    step(cluster, client, 500)
    closes = [each for each in client.events if isinstance(each, ChannelGone)]
    assert [(each.channel, each.reply_code) for each in closes] == [(1, 404)]


def hold_as_release_1_3(cluster: SimCluster, name: str) -> set[int]:
    """Let node 1 announce a hold for its exclusive queue, until the result is emptied."""
    core = cluster.cores[1]
    record = core.metadata.topology.queue("/", name)
    held = core.queues[record.group].holding_publishers = {record.uid}
    wait(cluster, 500)
    return held


def test_hold_of_an_older_peer_goes_round_a_broken_link() -> None:
    cluster = small_cluster(3)
    subscriber(cluster, "slow")
    cluster.world.cut(1, 2)
    cluster.world.cut(2, 1)
    wait(cluster, 5_000)
    held, client = hold_as_release_1_3(cluster, "slow"), client_of(cluster, 2)
    assert flood(cluster, client, "slow") == 0
    held.clear()
    wait(cluster, 1_000)
    assert confirmed(client) == 1


def test_queue_that_an_older_peer_holds_gets_no_events_and_its_dead_letters_later() -> None:
    cluster = small_cluster()
    slow, client = subscriber(cluster, "slow", "amq.fanout", no_ack=True), client_of(cluster, 1)
    declare(cluster, client, "source", {"x-message-ttl": 0, "x-dead-letter-exchange": "amq.fanout"})
    slow.amqp.bind(1, "slow", "amq.rabbitmq.event", "queue.created")
    step(cluster, slow)
    held = hold_as_release_1_3(cluster, "slow")
    assert publish(cluster, client, "source", 3) == [True] * 3
    declare(cluster, client, "new")
    assert (received(slow), context_of(cluster.cores[1]).events.sender.dropped) == ([], 1)
    held.clear()
    wait(cluster, 5_000)
    assert len(received(slow)) == 3


def test_publishers_that_are_held_up_leave_the_budget_of_the_node_to_others() -> None:
    cluster = small_cluster()
    subscriber(cluster, "slow")
    hold_as_release_1_3(cluster, "slow")
    for client in [client_of(cluster, 1) for _ in range(8)]:
        client.amqp.publish(1, "", "slow", 8 * BODY)
        step(cluster, client, 20)
    bystander = client_of(cluster, 1)
    declare(cluster, bystander, "stored")
    assert flood(cluster, bystander, "stored", 8 * BODY) == FLOOD
