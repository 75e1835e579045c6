"""A copy that its publishers outrun slows them, and nobody else, and so ends."""

import pytest

from cluster.repair import snapshot, snapshot_senders
from cluster.replication import compactor
from node.broker.queues.streams import merging
from node.control.queue_moves import copy_sender, transfers
from node.control.queue_moves.transfers import Activity
from node.protocols.amqp091.wire import methods
from node.session.flow_control.copy_limits import CopyLimits
from node.session.interfaces import CopyOutrun
from tests.amqp_client import Confirmed, Received, Replied
from tests.node.parts import context_of, replica_at, snapshot_senders_of
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.limits import Limits
from tests.sim.scenarios.moving import begin, is_at_rest
from tests.sim.steps import client_of, declare, record_of, started, step, until, wait
from tests.sweeps import sweep

COPY_BYTES_PER_S = 200_000
BODY_BYTES = 10_000
PERIOD_MS = 25
FULL_RATE = 1000 // PERIOD_MS
WINDOW = 3
LEADER = 2


@pytest.fixture(autouse=True)
def small_rounds(monkeypatch):
    monkeypatch.setattr(copy_sender, "COMMAND_BYTES_MAX", BODY_BYTES)
    monkeypatch.setattr(copy_sender, "WINDOW_BYTES", 2 * BODY_BYTES)
    monkeypatch.setattr(transfers, "SHORT_ROUND_BYTES", 3 * BODY_BYTES)


class Flood:
    """Publishes twice as fast as a move copies, as far as it gets its answers."""

    def __init__(self, cluster: SimCluster, node: int, queue: str = "q", *, commits: bool = False) -> None:
        self.client = SimClient(cluster, node, self._on_event)
        self.queue, self.commits = queue, commits
        self.sent = self.stored = 0
        step(cluster, self.client, 50)
        self.client.amqp.open_channel(1)
        if commits:
            self.client.amqp.send(1, methods.TxSelect())
        else:
            self.client.amqp.confirm_select(1)
        self._publish()

    def _publish(self) -> None:
        if self.sent - self.stored < WINDOW:
            self.sent += 1
            self.client.amqp.publish(1, "", self.queue, bytes(BODY_BYTES))
            if self.commits:
                self.client.amqp.send(1, methods.TxCommit())
            self.client.flush()
        self.client.cluster.world.after(PERIOD_MS, self._publish)

    def _on_event(self, event) -> None:
        if isinstance(event, Confirmed):
            assert event.ok
            self.stored += len(event.seqs)
        self.stored += event == Replied(1, methods.TxCommitOk())

    def is_slowed(self) -> bool:
        """During the next second."""
        before = self.stored
        wait(self.client.cluster, 1_000)
        assert self.stored > before, "it is blocked"
        return self.stored - before < FULL_RATE - WINDOW


def with_queue(arguments=None, nodes: int = 3) -> SimCluster:
    cluster = started(nodes, 2)
    until(cluster, cluster.is_placed)
    declare(cluster, client_of(cluster, LEADER), "q", arguments, durable=True)
    assert cluster.cores[LEADER].leads(record_of(cluster).group)
    for core in cluster.cores.values():
        snapshot_senders_of(core).limit.per_s = COPY_BYTES_PER_S
    return cluster


def is_limited(cluster: SimCluster) -> bool:
    return any(context_of(cluster.cores[node]).throttles.copies.active for node in cluster.running())


def sent_bytes(cluster: SimCluster) -> int:
    return sum(core.loops.moves.transfers.sent_bytes for core in cluster.cores.values())


def move_at_its_rate(cluster: SimCluster) -> None:
    wait(cluster, 500)
    began_ms, (_, target) = cluster.world.now_ms, begin(cluster)
    until(cluster, lambda: record_of(cluster).group == target and is_at_rest(cluster))
    assert sent_bytes(cluster) <= COPY_BYTES_PER_S * (cluster.world.now_ms - began_ms + 500) // 1000


def test_only_the_publishers_of_a_moving_queue_are_slowed_and_only_until_it_has_moved():
    cluster, outputs = with_queue(), []
    cluster.world.on_turn.append(lambda _, turn: outputs.extend(turn.outputs))
    declare(cluster, client_of(cluster, LEADER), "other", durable=True)
    assert record_of(cluster, "other").group == record_of(cluster).group
    flood, neighbour = Flood(cluster, 1), Flood(cluster, 3, "other")
    wait(cluster, 1_000)
    _, target = begin(cluster)
    until(cluster, lambda: is_limited(cluster))
    assert flood.is_slowed() and not neighbour.is_slowed()
    (limit,) = context_of(cluster.cores[1]).throttles.copies.active.values()
    assert limit.bucket.per_s > COPY_BYTES_PER_S // 3, "its only publisher gets the whole limit"
    assert [each.activity for each in cluster.cores[LEADER].loops.moves.transfers.running.values()] == [
        Activity.THROTTLING
    ]
    until(cluster, lambda: record_of(cluster).group == target and not is_limited(cluster))
    assert not flood.is_slowed()
    assert [each.subject for each in outputs if isinstance(each, CopyOutrun)] == [
        "the queue 'q' in the vhost '/'"
    ]


@pytest.mark.long
def test_nodes_without_a_replica_share_the_limit():
    cluster = with_queue(nodes=5)
    for node in cluster.gateways(record_of(cluster).group):
        Flood(cluster, node)
    move_at_its_rate(cluster)


def test_transactions_are_slowed():
    cluster = with_queue()
    Flood(cluster, 1, commits=True)
    move_at_its_rate(cluster)


def test_dead_letters_are_slowed():
    cluster = with_queue()
    dying = {"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}
    declare(cluster, client_of(cluster, 3), "dying", dying, durable=True)
    Flood(cluster, 1, "dying")
    move_at_its_rate(cluster)


@pytest.mark.long
def test_stream_moves_while_it_merges_what_was_copied(monkeypatch):
    monkeypatch.setattr(merging, "WINDOW_WEIGHT", 5 * BODY_BYTES)
    monkeypatch.setattr(merging, "COMMANDS_MIN", 2)
    cluster = with_queue({"x-queue-type": "stream"})
    Flood(cluster, 1)
    move_at_its_rate(cluster)


@pytest.mark.long
def test_group_moves_although_each_of_its_queues_outruns_the_copy():
    cluster = with_queue({"x-colocate": "shop"})
    declare(cluster, client_of(cluster, LEADER), "other", {"x-colocate": "shop"}, durable=True)
    for name in ("q", "other"):
        Flood(cluster, 1, name)
    move_at_its_rate(cluster)


def test_copy_that_gains_slows_nobody():
    cluster = with_queue()
    snapshot_senders_of(cluster.cores[LEADER]).limit.per_s = 4 * COPY_BYTES_PER_S
    Flood(cluster, 1)
    wait(cluster, 2_500)
    _, target = begin(cluster)
    until(cluster, lambda: record_of(cluster).group == target or is_limited(cluster))
    assert not is_limited(cluster)


def test_move_that_waits_for_a_dead_node_slows_nobody():
    cluster = with_queue()
    flood = Flood(cluster, 1)
    wait(cluster, 500)
    begin(cluster)
    until(cluster, lambda: is_limited(cluster))
    cluster.crash(3)
    until(cluster, lambda: not is_limited(cluster))
    assert not flood.is_slowed() and not is_at_rest(cluster)


@pytest.mark.parametrize("bottleneck", ["rate limit", "network"])
def test_queue_moves_while_retries_alone_change_its_rows(monkeypatch, bottleneck):
    monkeypatch.setattr(transfers, "SHORT_ROUND_BYTES", 1_000)
    monkeypatch.setattr(copy_sender, "COMMAND_BYTES_MAX", 1_000)
    cluster = with_queue({"x-delayed-retry-type": "all", "x-delayed-retry-min": 100})
    client = client_of(cluster, LEADER)
    client.on_event = lambda event: (
        isinstance(event, Received) and client.amqp.nack(1, event.method.delivery_tag)
    )
    client.amqp.consume(1, "q", "c")
    for _ in range(4):
        client.amqp.publish(1, "", "q", b"")
        step(cluster, client, 30)
    if bottleneck == "network":
        for pair in cluster.world.rules:
            cluster.world.rules[pair].delay_ms = (60, 60)
    else:
        snapshot_senders_of(cluster.cores[LEADER]).limit.per_s = 20_000
    _, target = begin(cluster)
    until(cluster, lambda: record_of(cluster).group == target)


@pytest.mark.long
def test_move_that_nothing_can_help_is_given_up_before_it_fills_its_target(monkeypatch):
    monkeypatch.setattr(CopyLimits, "take", lambda *_: 0)
    monkeypatch.setattr(transfers, "ROUNDS_WITHOUT_PROGRESS_MAX", 1)
    cluster = with_queue({"x-max-length": 40})
    Flood(cluster, 1)
    wait(cluster, 500)
    source, _ = begin(cluster)
    given_up = cluster.cores[LEADER].loops.moves.transfers.given_up
    until(cluster, lambda: given_up and is_at_rest(cluster))
    assert "faster than it can be copied" in given_up[0][2] and record_of(cluster).group == source


@pytest.fixture
def outrun_replica(monkeypatch):
    """Node 3 needs a snapshot, and its link carries half of what is published."""
    monkeypatch.setattr(compactor, "CHECKPOINT_BYTES", 5 * BODY_BYTES)
    monkeypatch.setattr(snapshot, "PART_BYTES_MAX", BODY_BYTES)
    monkeypatch.setattr("cluster.raft.state.CAUGHT_UP_LAG_MAX", 4)
    with Limits(raft={"message_bytes_max": BODY_BYTES, "inflight_bytes_max": 2 * BODY_BYTES}).applied():
        cluster = with_queue()
        flood = Flood(cluster, 1)
        cluster.crash(3)
        wait(cluster, 1_000)
        for pair in ((LEADER, 3), (3, LEADER)):
            cluster.world.rules[pair].delay_ms = (50, 50)
        cluster.world.start(3)
        until(cluster, lambda: snapshot_senders_of(cluster.cores[LEADER]).transfers)
        yield cluster, flood


@pytest.mark.parametrize("pinned", [2, 1_000], ids=["by snapshots", "by the log"])
def test_replica_catches_up_over_a_slow_link(outrun_replica, monkeypatch, pinned):
    monkeypatch.setattr(snapshot_senders, "PINNED_LOG_BYTES_MAX", pinned * compactor.CHECKPOINT_BYTES)
    cluster, flood = outrun_replica
    raft = replica_at(cluster.cores[LEADER], record_of(cluster).group).raft
    until(cluster, lambda: raft.is_peer_caught_up(3), 40_000)
    assert is_limited(cluster)
    for pair in ((LEADER, 3), (3, LEADER)):
        cluster.world.rules[pair].delay_ms = (0, 3)
    until(cluster, lambda: not is_limited(cluster), 2_000)
    assert not flood.is_slowed()


@pytest.mark.parametrize("fault", sweep(["crash", "pause", "stall_disk"], sample=["stall_disk"]))
def test_replica_that_is_dead_or_stuck_slows_nobody(outrun_replica, fault):
    cluster, flood = outrun_replica
    until(cluster, lambda: is_limited(cluster))
    getattr(cluster.world, fault)(3)
    until(cluster, lambda: not is_limited(cluster), 4_000)
    assert not flood.is_slowed()
