"""The host: duties that were forgotten, clocks that were fooled, pipelines into memory that stood still."""

import random
from dataclasses import replace
from typing import Any

from cluster.cluster_time import Clock, LogTime
from cluster.multiraft.group_runner import RESEND_MS
from cluster.multiraft.host import Host, HostOptions
from cluster.raft.rpc import RequestVote, VoteReply
from cluster.repair.snapshot_senders import NO_PROGRESS_GRACE_MS
from cluster.replication.envelope import Envelope, Expect
from cluster.replication.origin import BATCH_BYTES_MAX, CommandPipeline
from cluster.replication.read_barriers import BARRIER_RETRY_MS
from cluster.replication.steps import TurnBudget
from cluster.replication.transient_group import TURN_BYTES_MAX, TransientGroup
from cluster.replication.version import FIRST
from cluster.types import TRANSIENT_GROUP_BASE, Configuration, GroupId
from node.relay.frames import FrameCodec
from tests.cluster.multiraft.hosts import Cluster, CountingMachine
from tests.rosters import roster_of
from tests.sim.disk import Disk

START_MS = 1_700_000_000_000


class OneHost:
    """Node 1 of two, the only voter of the metadata and of its one shard, so that it leads by itself."""

    def __init__(self) -> None:
        self.disk = Disk()
        self.disk.form(0, Configuration((1,), (2,)))
        self.disk.form(1, Configuration((1,), (2,)))
        self.now_ms = START_MS
        self.machine = CountingMachine()
        self.memory = CountingMachine()
        machines = {0: CountingMachine(), 1: self.machine, TRANSIENT_GROUP_BASE + 1: self.memory}
        options = HostOptions(1, roster_of(2, 1, replicas=1), boot=START_MS, election_ticks=4)
        self.host = Host(
            options, self.disk, machines, random.Random(1).randint, START_MS, frames=FrameCodec()
        )  # type: ignore[arg-type]
        self.lost: list[int] = []

    @property
    def group(self) -> Any:
        return self.host.groups[1]

    def turn(self) -> None:
        """One flush, and its writes durable."""
        turn = self.host.flush(self.now_ms)
        self.lost += turn.lost
        if turn.writes:
            self.disk.submit(turn.number, turn.writes)
            self.host.persisted(self.disk.sync())

    def run(self, ms: int, *, peer_speaks: bool = True) -> None:
        """Let time pass in ticks, with a peer that follows or is silent."""
        for _ in range(ms // 50):
            self.now_ms += 50
            if peer_speaks:
                self.host.receive(Envelope(2, START_MS, START_MS))
            self.host.tick(self.now_ms)
            for _ in range(4):
                self.turn()

    def begin(self) -> None:
        """Lead, with a pipeline of node 2 in flight."""
        self.host.peer_up(2, START_MS, FIRST)
        self.run(1000)
        assert self.group.leads
        pipeline = CommandPipeline(2, 1, START_MS << 16)
        pipeline.submit((b"x",))
        batch = pipeline.form(1)[0]
        self.host.receive(
            Envelope(2, START_MS, START_MS, batches=[_batch(0, batch.data), _batch(1, batch.data)])
        )
        self.run(500)
        assert (2, START_MS << 16) in self.group.origins.alive()


def _batch(group: int, data: bytes) -> Any:
    from cluster.replication.envelope import Batch

    return Batch(group, data)


def test_the_end_of_a_process_is_proposed_until_it_is_in_the_log() -> None:
    """A leader that may not propose just now must not forget that a node is gone: its messages wait."""
    one = OneHost()
    one.begin()
    leadership = one.group.raft.leadership
    leadership.uncommitted_bytes = one.group.raft.options.uncommitted_bytes_max
    one.host.peer_down(2, refused=True)
    leadership.uncommitted_bytes = 0
    one.run(2000, peer_speaks=False)
    assert one.machine.gone == [2]


def test_a_turn_before_the_tick_does_not_hide_a_pause() -> None:
    """A node that stood still has heard nobody: that proves nothing against the others."""
    one = OneHost()
    one.begin()
    one.now_ms += 60_000
    one.turn()  # planned before the pause, it runs first after it
    for _ in range(20):
        one.host.tick(one.now_ms)
        one.turn()
    assert one.machine.gone == []


def test_all_that_was_gathered_for_the_own_memory_is_done() -> None:
    """Nothing comes from outside to go on with the rest of a large turn."""
    machine = CountingMachine()
    group = TransientGroup(machine, 1, 1, LogTime(Clock()), budget := TurnBudget())
    for _ in range(3):
        group.submit((bytes(TURN_BYTES_MAX),))
    turns = 0
    while group.dirty:
        group.collect(0)
        budget.renew()
        turns += 1
        assert turns < 10
    assert machine.applied == 3 * TURN_BYTES_MAX


def test_a_deferred_command_for_the_own_memory_asks_for_no_turn_before_the_next_tick() -> None:
    """A settle for each delivery would else double the turns of a node that answers requests."""
    one = OneHost()
    one.begin()
    memory = one.host.transients.own
    one.host.submit(memory.id, (b"patient",), is_deferred=True)
    assert not one.host.has_work()
    one.turn()
    assert memory.applied == 0
    one.host.submit(memory.id, (b"urgent",))
    one.turn()
    assert (one.memory.applied, memory.applied) == (len(b"patienturgent"), 2)
    one.host.submit(memory.id, (b"patient",), is_deferred=True)
    one.run(50)
    assert memory.applied == memory.submitted == 3


def test_a_batch_of_the_own_memory_is_bounded() -> None:
    """So that one message that stays keeps no more than this much of others in memory."""
    machine = CountingMachine()
    group = TransientGroup(machine, 1, 1, LogTime(Clock()), TurnBudget())
    for size in (BATCH_BYTES_MAX - 1, 1, 1, 2 * BATCH_BYTES_MAX):
        group.submit((bytes(size),))
    effects, _ = group.collect(0)
    assert (effects, group.applied) == ([1, 2, 3], 4)


def test_a_stream_into_the_memory_of_a_dead_process_ends() -> None:
    """It may never come back; who waits for its answer must not wait with it."""
    one = OneHost()
    one.begin()
    proxy = TRANSIENT_GROUP_BASE + 2
    one.host.submit(proxy, (b"message",))
    one.run(200)
    assert (
        one.host.transients.proxies[proxy].pipeline.submitted
        > one.host.transients.proxies[proxy].pipeline.applied
    )
    one.host.peer_down(2, refused=True)
    one.run(2000, peer_speaks=False)
    assert one.lost == [proxy]
    assert one.host.transients.proxies[proxy].pipeline.submitted == 0


def test_a_stream_into_the_memory_of_a_silent_process_waits_for_the_grace() -> None:
    """A short silence may be a pause; a long one counts as an end, as for its sessions."""
    one = OneHost()
    one.begin()
    proxy = TRANSIENT_GROUP_BASE + 2
    one.host.submit(proxy, (b"message",))
    one.run(3000, peer_speaks=False)
    assert one.lost == []
    one.run(4000, peer_speaks=False)
    assert one.lost == [proxy]
    one.run(4000, peer_speaks=False)
    assert one.lost == [proxy], "what is empty is not lost again"


def test_an_answer_to_the_stream_before_means_nothing() -> None:
    """A late Expect of the epoch that was given up does not settle what was submitted since."""
    one = OneHost()
    one.begin()
    proxy = TRANSIENT_GROUP_BASE + 2
    one.host.submit(proxy, (b"message",))
    one.run(50)
    epoch = one.host.transients.proxies[proxy].pipeline.epoch
    one.host.peer_down(2, refused=True)
    one.run(1000, peer_speaks=False)
    one.host.submit(proxy, (b"another",))
    one.turn()
    one.host.receive(Envelope(2, START_MS, START_MS, expects=[Expect(proxy, 0, epoch, 2)]))
    assert (
        one.host.transients.proxies[proxy].pipeline.submitted
        > one.host.transients.proxies[proxy].pipeline.applied
    )


def test_a_slow_disk_does_not_begin_the_election_anew() -> None:
    """The node that should lead campaigns at once where nobody does, but once: its vote must become durable."""
    disk = Disk()
    disk.form(0, Configuration((1,), (2, 3)))
    disk.form(1, Configuration((1, 2, 3)))
    machines = {
        GroupId(0): CountingMachine(),
        GroupId(1): CountingMachine(),
        GroupId(TRANSIENT_GROUP_BASE + 2): CountingMachine(),
    }
    options = HostOptions(2, roster_of(3, 1), boot=START_MS, election_ticks=100)
    host = Host(options, disk, machines, random.Random(1).randint, START_MS, frames=FrameCodec())  # type: ignore[arg-type]
    for peer in (1, 3):
        host.peer_up(peer, START_MS, FIRST)
    syncing: list[tuple[int, int]] = []
    for tick in range(100):
        host.tick(START_MS + tick * 50)
        while syncing and syncing[0][0] <= tick:
            host.persisted(syncing.pop(0)[1])
        turn = host.flush(START_MS + tick * 50)
        if turn.writes:
            syncing.append((tick + 16, turn.number))
        asked = turn.envelopes[1].messages if 1 in turn.envelopes else []
        replies = [
            (1, VoteReply(1, 2, message.term, granted=True, pre=message.pre))
            for _, message in asked
            if isinstance(message, RequestVote)
        ]
        host.receive(Envelope(1, START_MS, START_MS, list(replies)))
    assert host.groups[1].raft.is_leader
    assert host.groups[1].raft.term == 1


def test_a_busy_leader_begins_no_checkpoint_before_a_member_that_lags_was_served() -> None:
    """On a slow disk one checkpoint followed the other, and a member that needed a snapshot was never offered one."""
    one = OneHost()
    one.begin()
    group = one.host.groups[1]
    group.compactor.is_writing = True
    one.host.senders.offer(group, 2)
    assert group.compactor.checkpoint_pins
    assert not one.host.senders.transfers
    group.compactor.on_persisted()
    one.host.senders.offer(group, 2)
    assert one.host.senders.transfers
    one.host.senders.drop_peer(2)
    assert not group.compactor.checkpoint_pins


def test_a_member_that_does_not_ask_again_holds_up_no_checkpoint_for_long() -> None:
    one = OneHost()
    one.begin()
    group = one.host.groups[1]
    group.compactor.is_writing = True
    one.host.senders.offer(group, 2)
    group.compactor.on_persisted()
    one.host.clock.now_ms += NO_PROGRESS_GRACE_MS
    one.host.senders.drop_stalled(is_low_on_disk=False)
    assert group.compactor.checkpoint_pins
    one.host.clock.now_ms += 1
    one.host.senders.drop_stalled(is_low_on_disk=False)
    assert not group.compactor.checkpoint_pins


def test_barrier_that_was_lost_with_its_leader_is_repeated_to_the_next_at_once() -> None:
    cluster = Cluster(1)
    world, gid = cluster.world, 1
    world.run(until_ms=world.now_ms + 5000)
    asking, successor, leader = sorted(cluster.hosts.values(), key=lambda host: host.groups[gid].leads)
    passed: list[int] = []
    world.on_turn.append(lambda _, turn: passed.extend(turn.passed))
    asking.handles[gid].barrier(7)
    turn = asking.flush(asking.clock.now_ms)
    turn.envelopes.clear()
    world.carry_out(world.nodes[asking.node], turn)
    leader.groups[gid].raft.transfer_leader(successor.node)
    leader.groups[gid].touch()
    world.wake(world.nodes[leader.node])
    world.run(until_ms=world.now_ms + BARRIER_RETRY_MS // 2)
    assert passed == [7]


def test_batch_that_found_no_link_to_its_leader_leaves_when_the_link_is_up() -> None:
    cluster = Cluster(1)
    world, gid = cluster.world, 1
    world.run(until_ms=world.now_ms + 5000)
    origin, _, leader = sorted(cluster.hosts.values(), key=lambda host: host.groups[gid].leads)
    origin.submit(gid, (bytes(8),))
    (lost,) = origin.flush(origin.clock.now_ms).envelopes[leader.node].batches
    origin.peer_up(leader.node, leader.options.boot, leader.options.version)
    assert lost in origin.flush(origin.clock.now_ms).envelopes[leader.node].batches


def test_batch_does_not_wait_for_a_request_of_the_new_leader_that_was_lost() -> None:
    cluster = Cluster(1)
    world, gid = cluster.world, 1
    world.run(until_ms=world.now_ms + 5000)
    origin, successor, leader = sorted(cluster.hosts.values(), key=lambda host: host.groups[gid].leads)
    receive = origin.receive
    origin.receive = lambda envelope: receive(replace(envelope, expects=[]))
    leader.groups[gid].raft.transfer_leader(successor.node)
    leader.groups[gid].touch()
    world.wake(world.nodes[leader.node])
    number = cluster.submit(origin.node, gid)
    world.run(until_ms=world.now_ms + RESEND_MS // 2)
    assert number in cluster.done.get((origin.node, gid), ())
