"""Whole hosts copy a backlog to a member: how fast, with how much in memory, and what an interruption costs."""

from collections import defaultdict
from unittest.mock import Mock

import pytest

from cluster.cluster_time import Clock
from cluster.repair.snapshot import PARTS_IN_FLIGHT_MAX
from cluster.repair.snapshot_senders import SENDERS_MAX, STALLED_MS_MAX, SnapshotSenders
from cluster.replication.envelope import (
    Envelope,
    Health,
    SnapshotAccept,
    SnapshotOffer,
    SnapshotPart,
    SnapshotPartReply,
)
from cluster.replication.messenger import Messenger
from tests.cluster.repair.scenes import (
    ENTRY_BYTES,
    KEEP,
    LATE,
    PASS,
    RATE,
    SHARDS,
    Copy,
    small_limits,  # noqa: F401
)
from tests.sim.world import SimNode


def test_a_receiver_limits_the_sum_of_its_senders() -> None:
    copy = Copy({LATE: RATE}, SHARDS)
    copy.world.start(LATE)
    seconds = copy.finish()
    assert len({node for node, message in copy.sent if isinstance(message, SnapshotPart)}) == 2
    assert 0.9 < seconds * RATE / copy.backlog_bytes < 1.1
    assert copy.hosts[LATE].receivers.received_bytes == copy.copied_bytes()
    assert sum(host.senders.sent_bytes for host in copy.hosts.values()) == copy.copied_bytes()


def test_a_sender_keeps_its_own_limit() -> None:
    copy = Copy({1: RATE, 2: RATE})
    copy.world.start(LATE)
    assert 0.9 < copy.finish() * RATE / copy.backlog_bytes < 1.1


@pytest.mark.parametrize("limited", [(1, 2), (LATE,)])
def test_a_wait_for_the_rate_limit_is_no_stall(limited: tuple[int, ...]) -> None:
    copy = Copy(dict.fromkeys(limited, ENTRY_BYTES * 1000 // STALLED_MS_MAX), entries=10)
    copy.world.start(LATE)
    assert copy.finish() > 2 * STALLED_MS_MAX / 1000
    assert len([offer for offer in copy.messages(SnapshotOffer) if offer.group == 1]) == 1


def test_a_stuck_disk_gets_no_more_than_one_window() -> None:
    copy = Copy({LATE: RATE})
    copy.world.start(LATE)
    copy.run(2000)
    late = copy.world.nodes[LATE]
    late.sync_ms = (3 * STALLED_MS_MAX, 3 * STALLED_MS_MAX)
    copy.run(3 * STALLED_MS_MAX - 1000)
    waiting = [entry for _, writes in late.disk.in_flight for write in writes for entry in write.live_rows]
    assert 0 < len(waiting) <= PARTS_IN_FLIGHT_MAX
    late.sync_ms = (0, 5)
    copy.finish()


@pytest.mark.parametrize("victim", ["leader", "receiver"])
def test_an_interrupted_copy_resumes(victim: str) -> None:
    copy = Copy({LATE: RATE})
    copy.world.start(LATE)
    copy.run(6000)
    assert copy.backlog_bytes / 2 < copy.copied_bytes() < copy.backlog_bytes * 0.8
    node = copy.leader() if victim == "leader" else LATE
    copy.world.crash(node)
    copy.world.start(node)
    copy.run(1000)
    copy.finish()
    assert len([offer for offer in copy.messages(SnapshotOffer) if offer.group == 1]) > 1
    assert copy.copied_bytes() < copy.backlog_bytes * 1.1


def test_a_copy_under_a_load_above_its_rate_finishes_and_pins_a_bounded_log() -> None:
    copy = Copy({LATE: RATE}, entries=300)
    copy.world.start(LATE)
    lengths = []

    def load() -> None:
        copy.write(PASS)
        view = copy.world.nodes[copy.leader()].disk.view(1)
        lengths.append(view.last_index() - view.first_index())

    copy.finish(load)
    assert len(lengths) > 600
    assert 90 < max(lengths) < 130  # the bound, and the entries until the next look
    assert copy.copied_bytes() < copy.backlog_bytes * 1.1


@pytest.mark.parametrize("limited", [(1, 2), (LATE,)])
def test_a_copy_finishes_though_the_backlog_grows_faster_than_its_rate(limited: tuple[int, ...]) -> None:
    """Five times as fast. What was there at the beginning keeps the limit."""
    copy = Copy(dict.fromkeys(limited, RATE), entries=50)
    copy.world.start(LATE)
    assert 0.9 < copy.finish(lambda: copy.write(KEEP)) * RATE / copy.backlog_bytes < 2
    assert copy.hosts[LATE].groups[1].installs > 1


@pytest.mark.long
def test_a_pin_lasts_while_the_member_gains_on_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.repair.snapshot_senders.PINNED_LOG_BYTES_MAX", 3_000 * ENTRY_BYTES)
    monkeypatch.setattr("cluster.raft.leader.window_bytes", lambda *_: 500_000)
    copy = Copy({LATE: RATE}, entries=400)
    copy.world.start(LATE)
    copy.run(1000)
    late = copy.hosts[LATE].groups[1]
    while copy.hosts[LATE].receivers.received_bytes < copy.backlog_bytes - 3 * ENTRY_BYTES:
        copy.write(PASS)
    copy.world.nodes[LATE].sync_ms = (300, 300)
    for _ in range(300):
        copy.write(PASS)
    copy.world.nodes[LATE].sync_ms = (0, 5)
    copy.finish(lambda: copy.write(PASS))
    assert late.installs == 1


def test_a_sender_that_is_low_on_disk_compacts_during_the_copy() -> None:
    copy = Copy({LATE: RATE})
    copy.world.start(LATE)
    copy.run(2000)
    leader = copy.hosts[copy.leader()]
    assert leader.groups[1].compactor.checkpoint_pins
    leader.health.set_shortage(Health.LOW_ON_DISK)
    copy.run(1000)
    assert leader.senders.transfers and not leader.groups[1].compactor.checkpoint_pins
    copy.finish(lambda: copy.write(PASS))


def led_group(gid: int, live: int = 1_000) -> Mock:
    """Member 4 lacks two entries."""
    group = Mock(
        id=gid, installing=False, compactor=Mock(is_writing=False, checkpoint=Mock(index=5_000), log_pins={})
    )
    group.compactor.is_damaged = False
    group.raft.progress = {4: Mock(match_index=4_998)}
    group.machine = Mock(is_counting=False, live=lambda: range(live))
    return group


def test_short_transfer_does_not_wait_for_the_copies_of_backlogs() -> None:
    groups = {1: led_group(1), 2: led_group(2, live=0)}
    senders = SnapshotSenders(
        groups,
        Mock(),
        Clock(1_000),
        bytes_per_s_max=0,
        entry=Mock(),
        write=Mock(),
        messenger=Mock(),
    )
    for gid, peer in ((1, 2), (1, 3), (1, 5), (1, 4), (2, 5)):
        senders.offer(groups[gid], peer)
    assert list(senders.transfers) == [(1, 2), (1, 3), (1, 4), (2, 5)]


def test_transfers_to_a_stuck_member_hold_up_no_other_member() -> None:
    """A member with a stalled disk took all slots again and again, and two others never got the metadata."""
    groups = {gid: led_group(gid) for gid in range(SENDERS_MAX + 1)}
    clock, envelopes = Clock(1_000), defaultdict(lambda: Envelope(1, 1, 1))
    senders = SnapshotSenders(
        groups,
        Mock(),
        clock,
        bytes_per_s_max=0,
        entry=Mock(),
        write=Mock(),
        messenger=Messenger(envelopes.__getitem__, ()),
    )
    for group in groups.values():
        senders.offer(group, 2)
    senders.offer(groups[0], 3)
    assert (len(envelopes[2].peer_messages), len(envelopes[3].peer_messages)) == (SENDERS_MAX, 0)
    clock.advance(1_000 + STALLED_MS_MAX // 2)
    for peer in (2, 3):
        senders.offer(groups[SENDERS_MAX], peer)
    assert (len(envelopes[2].peer_messages), len(envelopes[3].peer_messages)) == (SENDERS_MAX, 1)


@pytest.mark.parametrize("lost", [SnapshotOffer, SnapshotAccept, SnapshotPart, SnapshotPartReply])
def test_a_copy_goes_on_when_a_broken_link_is_back(lost: type) -> None:
    """Only the link that has lost the message breaks, so its other end sees nothing."""
    copy = Copy({}, entries=20)
    world, broken = copy.world, []

    def break_link(sim: SimNode, envelope: Envelope) -> None:
        if not broken and any(isinstance(each, lost) and each.group == 1 for each in envelope.peer_messages):
            broken.append(peer := copy.leader() if sim.id == LATE else LATE)
            sim.links_up.discard(peer)
            world.after(0, lambda: sim.process.peer_down(peer, refused=False))
            world.after(100, lambda: world.plan_connect(sim.id, peer))

    world.on_send.append(break_link)
    world.start(LATE)
    assert copy.finish() < STALLED_MS_MAX / 5_000
    assert broken
