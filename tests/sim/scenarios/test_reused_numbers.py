"""Clients come to a cluster that has gone back, with numbers from the time that it has lost."""

import copy

import pytest

from cluster.replication.envelope import Envelope
from cluster.replication.rollback import TRUSTED_BOOT_GAP
from node.broker.queues.mqtt.state import MqttState
from node.broker.queues.streams import merging, stream
from node.broker.version import Behaviour
from node.limits import REQUEST_TIMEOUT_MS
from node.management.stats.streams import read_readers
from node.message.properties import BasicProperties
from node.protocols.mqtt.session.delivery.stale_ids import ATTEMPTS_MAX
from node.protocols.mqtt.session.service import MqttService
from tests.amqp_client import ChannelGone, Received
from tests.protocols.mqtt import client as packets
from tests.sim.backups import RestoredCluster, begin, finish
from tests.sim.cluster import SimCluster, SimMqttClient
from tests.sim.faults.scripted import restart_all
from tests.sim.recovery import TO_GRAVEYARD, recover
from tests.sim.rollbacks.clients import KEPT
from tests.sim.rollbacks.story import SourceGoesBack, tell
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.spread_shards import placed
from tests.sim.steps import client_of, declare, publish, step, wait
from tests.sim.streams.actors import offset_of
from tests.sim.world import SimNode

STREAM = {"x-queue-type": "stream"}


def restored(cluster: SimCluster, *, is_rollback: bool = True) -> SimCluster:
    successor = RestoredCluster(finish(cluster, 1, begin(cluster, 1)), is_rollback=is_rollback)
    wait(successor, 1_000)
    return successor


def ask(client: SimMqttClient, *sent: bytes) -> list[tuple[str, int, bytes]]:
    client.send(*sent)
    wait(client.cluster, 300)
    return [(each.kind, each.packet_id, each.payload) for each in client.take()]


def connect(cluster: SimCluster, name: str, node: int = 1, *, is_clean: bool = False) -> SimMqttClient:
    client = SimMqttClient(cluster, node)
    client.send(packets.connect(name, clean=is_clean, properties={} if is_clean else KEPT))
    wait(cluster, 300)
    assert client.packets.pop(0).kind == "CONNACK"
    return client


def subscribed(qos: int) -> SimCluster:
    cluster = formed(1, 1)
    ask(connect(cluster, "billing"), packets.subscribe(1, ("t", qos)))
    return cluster


def send(cluster: SimCluster, payload: bytes, *, qos: int = 2, is_dup: bool = False) -> None:
    """Under the packet id 1, which stays open."""
    assert ask(connect(cluster, "meter"), packets.publish("t", payload, qos=qos, dup=is_dup))


def offsets(cluster: SimCluster, start: int) -> list[int]:
    client = client_of(cluster, 1)
    client.amqp.consume(1, "s", no_ack=True, arguments={"x-stream-offset": start})
    step(cluster, client, 300)
    return [offset_of(each) for each in client.events if isinstance(each, Received)]


def test_clients_outlive_a_rollback() -> None:
    report = tell(1)
    assert not report.failure, f"{report.failure}\n{report.where}"


@pytest.mark.parametrize(("is_rollback", "is_dup"), [(True, False), (True, True), (False, True)])
def test_open_packet_id_names_a_new_message_unless_the_switch_was_planned(
    is_rollback: bool, is_dup: bool
) -> None:
    send(cluster := subscribed(1), b"on")
    send(cluster := restored(cluster, is_rollback=is_rollback), b"on", is_dup=is_dup)
    assert [kind for kind, _, _ in ask(connect(cluster, "billing"))] == ["PUBLISH"] * (1 + is_rollback)


def test_subscribers_packet_id_is_freed_once_before_it_is_used() -> None:
    send(cluster := subscribed(2), b"old")
    send(cluster := restored(cluster), b"new")
    for _ in range(2):
        assert ask(client := connect(cluster, "billing")) == [("PUBLISH", 1, b"old"), ("PUBREL", 2, b"")]
    assert ask(client, packets.ack("PUBCOMP", 2, 0x92)) == [("PUBLISH", 2, b"new")]
    assert ask(connect(cluster, "billing")) == [("PUBLISH", 1, b"old"), ("PUBLISH", 2, b"new")]


def test_packet_id_that_went_at_qos_1_is_freed_too_after_its_ack() -> None:
    send(cluster := restored(subscribed(2)), b"one", qos=1)
    send(cluster, b"two")
    assert ask(client := connect(cluster, "billing")) == [("PUBLISH", 1, b"one")]
    assert ask(client, packets.ack("PUBACK", 1)) == [("PUBREL", 1, b""), ("PUBREL", 2, b"")]


def test_subscriber_that_never_answers_an_unknown_pubrel_gets_its_messages() -> None:
    send(cluster := restored(subscribed(2)), b"new")
    for _ in range(ATTEMPTS_MAX):
        assert ask(client := connect(cluster, "billing")) == [("PUBREL", 1, b"")]
    wait(cluster, REQUEST_TIMEOUT_MS)
    assert not client.is_open
    assert ask(connect(cluster, "billing")) == [("PUBLISH", 1, b"new")]


def test_subscriber_that_answers_only_for_the_ids_that_it_holds_gets_its_messages() -> None:
    """Such is paho-mqtt with `manual_ack`."""
    send(cluster := restored(subscribed(2)), b"one")
    assert ask(client := connect(cluster, "billing")) == [("PUBREL", 1, b"")]
    assert ask(client, packets.ack("PUBCOMP", 1)) == [("PUBLISH", 1, b"one")]
    assert ask(client, packets.ack("PUBREC", 1)) == [("PUBREL", 1, b"")]
    ask(connect(cluster, "other"), packets.publish("t", b"two", qos=2))
    wait(cluster, REQUEST_TIMEOUT_MS)
    assert ask(client, packets.ack("PUBCOMP", 1)) == [("PUBREL", 2, b"")], "it may be busy with a message"
    wait(cluster, 2 * REQUEST_TIMEOUT_MS)
    assert not client.is_open
    for _ in range(ATTEMPTS_MAX - 1):
        assert ask(connect(cluster, "billing")) == [("PUBREL", 2, b"")]
    assert ask(connect(cluster, "billing")) == [("PUBLISH", 2, b"two")]


def test_subscriber_that_outlasts_a_recovery_keeps_its_open_ids_when_it_reconnects() -> None:
    ask(connect(cluster := placed(5, replicas=3), "first"))
    home = cluster.cores[1].service(MqttService).shard_of("/", "billing")
    survivor, *lost = [node for node, core in cluster.cores.items() if home in core.shards]
    ask(client := connect(cluster, "billing", survivor), packets.subscribe(1, ("t", 2)))
    for node in lost:
        cluster.retire(node)
    wait(cluster, 3_000)
    recover(cluster, survivor, *[f"n{node}" for node in lost])
    for name in ("one", "two"):
        ask(connect(cluster, name, survivor), packets.publish("t", name.encode(), qos=2))
    assert ask(client) == [("PUBLISH", 1, b"one"), ("PUBLISH", 2, b"two")]
    assert ask(client, packets.ack("PUBREC", 1)) == [("PUBREL", 1, b"")]
    ask(client, packets.ack("PUBCOMP", 1))
    assert ask(connect(cluster, "billing", survivor)) == [("PUBLISH", 2, b"two")]


def test_session_gets_no_uid_of_a_lost_one() -> None:
    clusters = [cluster := subscribed(1), restored(cluster)]
    for each in clusters:
        connect(each, "late")
    lost, new = [each.cores[1].shards[1].state_of(MqttState).last_session_uid for each in clusters]
    assert new > lost


def test_inbox_of_a_survivor_takes_numbers_that_a_recovered_shard_gives_out_again() -> None:
    cluster = placed(3, replicas=3)
    ask(connect(cluster, "first"))
    service = cluster.cores[1].service(MqttService)
    home = service.shard_of("/", "meter")
    name = next(each for each in "abcdefgh" if service.shard_of("/", each) != home)

    def passes(node: int, payload: bytes) -> bool:
        ask(watcher := connect(cluster, name, is_clean=True), packets.subscribe(1, ("t", 0x20)))
        ask(meter := connect(cluster, "meter", node), packets.publish("t", payload, qos=2))
        ask(meter, packets.ack("PUBREL", 1), packets.disconnect())
        return ask(watcher) == [("PUBLISH", 0, payload)]

    def starve(sim: SimNode, envelope: Envelope) -> None:
        envelope.messages = [
            each for each in envelope.messages if each[0] != home or 1 not in (sim.id, each[1].target)
        ]

    assert passes(2, b"kept")
    cluster.world.on_send.append(starve)
    wait(cluster, 3_000)
    assert passes(2, b"lost")
    for node in (2, 3):
        cluster.retire(node)
    wait(cluster, 3_000)
    recover(cluster, 1, "n2", "n3")
    assert passes(1, b"new")


def test_reader_at_a_lost_offset_gets_each_new_message_even_a_delayed_one() -> None:
    cluster = formed(1, 1)
    declare(cluster, client := client_of(cluster, 1), "s", STREAM, durable=True)
    client.amqp.publish(1, "", "s", b"x", BasicProperties(headers={"x-delay": 30_000}))
    publish(cluster, client, "s", 2)
    assert offsets(restored(cluster, is_rollback=False), 0) == [0, 1, 2]
    publish(cluster := restored(cluster), client_of(cluster, 1), "s")
    delayed, new = offsets(cluster, 1_000_000)
    assert offsets(cluster, 0) == [0, 1, delayed, new]


@pytest.mark.parametrize("nodes", [1, 3])
def test_trusted_snapshots_give_out_no_offset_again(nodes: int) -> None:
    cluster = formed(nodes, 1)
    declare(cluster, client := client_of(cluster, 1), "s", STREAM, durable=True)
    publish(cluster, client, "s", 2)
    snapshots = {node: copy.deepcopy(sim.disk.durable) for node, sim in cluster.world.nodes.items()}
    publish(cluster, client, "s", 3)
    for node, sim in cluster.world.nodes.items():
        cluster.crash(node)
        sim.disk.durable = snapshots[node]
        sim.disk.crash(0)
        sim.boot += TRUSTED_BOOT_GAP
    restart_all(cluster)
    publish(cluster, client_of(cluster, 1), "s")
    (new,) = offsets(cluster, 5)
    restart_all(cluster)
    publish(cluster, client_of(cluster, 1), "s")
    assert offsets(cluster, 0) == [0, 1, new, new + 1]


def test_gaps_are_neither_lag_nor_merged_and_outlast_their_incarnations(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(stream, "INCARNATIONS_MAX", 2)
    monkeypatch.setattr(merging, "COMMANDS_MIN", 2)
    monkeypatch.setattr(merging, "WINDOW_WEIGHT", 5 * merging.EXTENT_WEIGHT)
    cluster = formed(1, 1)
    declare(cluster, client := client_of(cluster, 1), "s", STREAM, durable=True)
    client.amqp.consume(1, "s", arguments={"x-stream-consumer": "slow"})
    for _ in range(4):
        for _ in range(3):
            publish(cluster, client, "s")
        client = client_of(cluster := restored(cluster), 1)
    shard, uid = cluster.cores[1].shards[1], cluster.cores[1].metadata.topology.queue("/", "s").uid
    found = offsets(cluster, 0)
    assert found == [shard.stream(uid).offset_after(count) for count in range(12)]
    assert [shard.stream(uid).count_between(each, found[-1]) for each in reversed(found)] == list(range(12))
    assert len({each.log_index for each in shard.history(uid).extents(0)}) < 12, "some are merged"
    client.amqp.purge(1, "s")
    step(cluster, client, 100)
    assert [(each.lag + each.missed) for each in read_readers(shard, uid)] == [12]


@pytest.mark.parametrize("event", ["restore", "recovery"])
def test_stream_that_is_lost_whole_gives_out_no_offset_again(event: str) -> None:
    cluster = placed(3, replicas=3)
    backup = finish(cluster, 1, begin(cluster, 1))

    def starve(sim: SimNode, envelope: Envelope) -> None:
        envelope.messages = [each for each in envelope.messages if 1 not in (sim.id, each[1].target)]

    cluster.world.on_send.append(starve)
    wait(cluster, 6_000)
    declare(cluster, client := client_of(cluster, 2), "s", STREAM, durable=True)
    assert publish(cluster, client, "s", 3) == [True] * 3
    if event == "restore":
        cluster = RestoredCluster(backup, now_ms=cluster.world.now_ms)
    else:
        for node in (2, 3):
            cluster.retire(node)
        wait(cluster, 3_000)
        recover(cluster, 1, "n2", "n3")
    wait(cluster, 3_000)
    assert cluster.cores[1].metadata.topology.queue("/", "s") is None
    declare(cluster, client := client_of(cluster, 1), "s", STREAM, durable=True)
    publish(cluster, client, "s", 2)
    assert len(offsets(cluster, 3)) == 2


def test_stream_that_a_backup_of_release_1_1_lacks_gives_out_no_offset_again() -> None:
    cluster = SimCluster(1, 1, 1, is_upgraded=True, old_version=Behaviour.RELEASE_1_1)
    wait(cluster, 1_000)
    backup = finish(cluster, 1, begin(cluster, 1))
    assert {each.version for each in backup.header.groups} == {Behaviour.RELEASE_1_1}
    wait(cluster := RestoredCluster(backup), 3_000)
    declare(cluster, client := client_of(cluster, 1), "s", STREAM, durable=True)
    publish(cluster, client, "s", 2)
    assert len(offsets(cluster, 3)) == 2


def test_delivery_tag_of_the_lost_cluster_settles_nothing() -> None:
    cluster = formed(1, 1)
    declare(cluster, client := client_of(cluster, 1), "q", durable=True)
    client.amqp.consume(1, "q")
    publish(cluster, client, "q")
    client = client_of(cluster := restored(cluster), 1)
    client.amqp.ack(1, 1)
    step(cluster, client, 100)
    assert [each.reply_code for each in client.events if isinstance(each, ChannelGone)] == [406]
    assert cluster.cores[1].shards[1].counts(cluster.cores[1].metadata.topology.queue("/", "q").uid)[0] == 1


def test_resend_arrives_if_a_recovery_has_lost_its_dead_letter() -> None:
    cluster = placed(3, replicas=3)
    for shard, name, arguments in ((1, "dying", TO_GRAVEYARD), (2, "graveyard", {})):
        leader = cluster.roster.placements[shard].leader
        declare(cluster, client_of(cluster, leader), name, arguments, durable=True)
    topology = cluster.cores[1].metadata.topology
    source, target = topology.queue("/", "dying"), topology.queue("/", "graveyard")
    assert source.group != target.group

    def send_order(node: int) -> int:
        client = client_of(cluster, node)
        client.amqp.publish(1, "", "dying", b"order", BasicProperties(headers={"x-dedup-id": "order"}))
        step(cluster, client, 5_000)
        return cluster.cores[node].shards[target.group].counts(target.uid)[0]

    def starve(sim: SimNode, envelope: Envelope) -> None:
        envelope.messages = [
            each for each in envelope.messages if each[0] != target.group or 1 not in (sim.id, each[1].target)
        ]

    cluster.world.on_send.append(starve)
    wait(cluster, 3_000)
    assert send_order(2) == 1
    for node in (2, 3):
        cluster.retire(node)
    wait(cluster, 3_000)
    recover(cluster, 1, "n2", "n3")
    assert [send_order(1), send_order(1)] == [1, 1]


@pytest.mark.long
def test_messages_arrive_after_only_one_shard_has_gone_back() -> None:
    assert tell(1, SourceGoesBack).failure == ""
