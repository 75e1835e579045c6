"""A peer that says what no correct peer says is found out before it changes anything."""

from collections.abc import Callable
from typing import Any

import pytest

from cluster.interfaces import MARK_MAX
from cluster.multiraft.host import Host
from cluster.raft import rpc
from cluster.raft.membership import MembershipChange, Operation, encode_change
from cluster.replication.checksums import ChecksumReport
from cluster.replication.envelope import (
    Batch,
    Beat,
    Envelope,
    Expect,
    Health,
    HealthReport,
    PeerProtocolError,
    RepairReply,
    RepairRequest,
    RosterProposal,
    SnapshotAccept,
    SnapshotOffer,
    SnapshotPart,
    SnapshotPartReply,
)
from cluster.replication.origin import BATCH_HEADER, BOOT_MAX, EPOCH_SHIFT, ORIGIN_GONE_LAYOUT
from cluster.replication.version import FIRST, encode
from cluster.roster import NODE_ID_MAX
from cluster.types import TRANSIENT_GROUP_BASE, Configuration, Entry, EntryKind, SnapshotMeta
from tests.cluster.multiraft.hosts import Cluster

FAR = 1 << 50
NO_NODE = NODE_ID_MAX + 1
NO_NODE_JOINS = encode_change(MembershipChange(((Operation.ADD_VOTER, NO_NODE),)))


class Peers:
    """A group with its leader and a member, as others would speak to them."""

    def __init__(self) -> None:
        self.cluster = Cluster(1)
        self.cluster.world.run(until_ms=self.cluster.world.now_ms + 3000)
        self.leader = next(node for node, host in self.cluster.hosts.items() if host.groups[1].leads)
        self.member, self.other = [node for node in self.cluster.hosts if node != self.leader]
        raft = self.cluster.hosts[self.leader].groups[1].raft
        self.term, self.last = raft.term, raft.last_index

    def message(self, source: int, target: int) -> Envelope:
        """An empty envelope of one to another."""
        nodes = self.cluster.world.nodes
        return Envelope(source, nodes[source].boot, nodes[target].boot)

    def host(self, node: int) -> Host:
        """A node's host."""
        return self.cluster.hosts[node]

    def state(self, **changes: Any) -> SnapshotMeta:
        """What the leader may have saved by now."""
        return SnapshotMeta(99, self.term, 0, Configuration((1, 2, 3)), 1)._replace(**changes)

    def entry(self, data: bytes, kind: int = EntryKind.BATCH, **changes: int) -> Entry:
        """What would be the next entry."""
        return Entry(self.last + 1, self.term, kind, 0, data)._replace(**changes)

    def append(self, *entries: Entry) -> rpc.RaftMessage:
        """The leader's next entries for the member."""
        return rpc.AppendEntries(self.leader, self.member, self.term, self.last, self.term, 0, entries)

    def batch(self, node: int, boot: int, data: bytes = b"") -> bytes:
        """The first batch of a process."""
        return BATCH_HEADER.pack(node, boot << EPOCH_SHIFT, 1) + data


@pytest.fixture
def peers() -> Peers:
    return Peers()


MESSAGES: list[tuple[str, Callable[[Peers], rpc.RaftMessage]]] = [
    ("cannot have come to term", lambda p: rpc.RequestVote(p.leader, p.member, FAR, 1, 1)),
    ("has another leader in term", lambda p: rpc.Heartbeat(p.other, p.member, p.term, 0)),
    ("never acknowledged entry", lambda p: rpc.Heartbeat(p.leader, p.member, p.term, p.last + 1)),
    ("did not come in parts", lambda p: rpc.InstallSnapshot(p.leader, p.member, p.term, p.state())),
    ("do not follow each other", lambda p: p.append(p.entry(b"", index=p.last + 2))),
    ("do not follow each other", lambda p: p.append(p.entry(b"", term=p.term + 1))),
    ("that nobody can apply", lambda p: p.append(p.entry(b"", kind=77))),
    ("that nobody can apply", lambda p: p.append(p.entry(b"short"))),
    ("that nobody can apply", lambda p: p.append(p.entry(b"", kind=EntryKind.NOOP, ts=1 << 63))),
    ("that nobody can apply", lambda p: p.append(p.entry(b"question", kind=EntryKind.COMPARE))),
    ("that nobody can apply", lambda p: p.append(p.entry(p.batch(0, 1)))),
    ("that nobody can apply", lambda p: p.append(p.entry(p.batch(1, 1, b"odd")))),
    ("that nobody can apply", lambda p: p.append(p.entry(b"\xff" * 5, kind=EntryKind.MEMBERSHIP))),
    ("that nobody can apply", lambda p: p.append(p.entry(NO_NODE_JOINS, kind=EntryKind.MEMBERSHIP))),
    (
        "that nobody can apply",
        lambda p: p.append(p.entry(ORIGIN_GONE_LAYOUT.pack(0, 1), kind=EntryKind.ORIGIN_GONE)),
    ),
    ("that nobody can apply", lambda p: p.append(p.entry(b"odd", kind=EntryKind.ROSTER))),
    ("that nobody can apply", lambda p: p.append(p.entry(b"\xff" * 8, kind=EntryKind.ROSTER))),
    ("that nobody can apply", lambda p: p.append(p.entry(b"odd", kind=EntryKind.VERSION))),
    ("that nobody can apply", lambda p: p.append(p.entry(encode(FIRST + 1), kind=EntryKind.VERSION))),
]
"""What is wrong, and a Raft message to the member of a group."""


@pytest.mark.parametrize(("text", "make"), MESSAGES)
def test_message_that_no_sound_member_sends_is_invalid(
    peers: Peers, text: str, make: Callable[[Peers], rpc.RaftMessage]
) -> None:
    """The group does not hear it."""
    message = make(peers)
    host = peers.host(peers.member)
    raft = host.groups[1].raft
    before = (raft.term, raft.commit, raft.last_index, raft.leader, raft.configuration)
    envelope = peers.message(message.source, peers.member)
    envelope.messages = [(1, message)]
    with pytest.raises(PeerProtocolError, match=text):
        host.receive(envelope)
    assert (raft.term, raft.commit, raft.last_index, raft.leader, raft.configuration) == before


def test_message_to_an_unknown_group_is_invalid(peers: Peers) -> None:
    """One such frame ended each node."""
    envelope = peers.message(peers.leader, peers.member)
    envelope.messages = [(2000, rpc.TimeoutNow(peers.leader, peers.member, peers.term))]
    with pytest.raises(PeerProtocolError, match="there is no shard 2000"):
        peers.host(peers.member).receive(envelope)


def test_reply_about_what_a_leader_never_sent_is_invalid(peers: Peers) -> None:
    """Neither entries nor reads that there are not; an answer of an earlier term means nothing and is passed over."""
    host = peers.host(peers.leader)
    for reply in (
        rpc.AppendReply(peers.member, peers.leader, peers.term, peers.last + 1),
        rpc.HeartbeatReply(peers.member, peers.leader, peers.term, 1 << 20),
    ):
        envelope = peers.message(peers.member, peers.leader)
        envelope.messages = [(1, reply)]
        with pytest.raises(PeerProtocolError, match=r"group 1 ha[sd] no"):
            host.receive(envelope)
        reply.term -= 1
        host.receive(envelope)


def test_batch_is_taken_from_its_own_process_only(peers: Peers) -> None:
    """A batch of a later epoch would end the stream of the node that it names, for ever."""
    host, boot = peers.host(peers.leader), peers.cluster.world.nodes[peers.member].boot
    for group, data, text in (
        (1, b"", "without a head"),
        (2000, peers.batch(peers.member, boot), "there is no shard 2000"),
        (TRANSIENT_GROUP_BASE + peers.member, peers.batch(peers.member, boot), "for its own transient group"),
        (TRANSIENT_GROUP_BASE + NO_NODE, peers.batch(peers.member, boot), "there is no (group|shard)"),
        (TRANSIENT_GROUP_BASE + peers.other, peers.batch(peers.other, boot), "from another process"),
        (TRANSIENT_GROUP_BASE + peers.leader, peers.batch(peers.leader, boot), "from another process"),
        (1, peers.batch(peers.other, boot), "from another process"),
        (1, peers.batch(peers.member, boot + 1), "from another process"),
        (1, peers.batch(peers.member, boot, b"odd"), "does not know"),
        (TRANSIENT_GROUP_BASE + peers.leader, peers.batch(peers.member, boot, b"odd"), "does not know"),
    ):
        envelope = peers.message(peers.member, peers.leader)
        envelope.batches = [Batch(group, data)]
        with pytest.raises(PeerProtocolError, match=text):
            host.receive(envelope)


def test_what_concerns_a_node_of_a_newer_roster_is_dropped(peers: Peers) -> None:
    """The sender may know a new member before this node does. That must neither end the link nor raise an alarm."""
    host, boot = peers.host(peers.member), peers.cluster.world.nodes[peers.leader].boot
    envelope = peers.message(peers.leader, peers.member)
    envelope.batches = [Batch(TRANSIENT_GROUP_BASE + 9, peers.batch(peers.leader, boot))]
    envelope.expects = [
        Expect(TRANSIENT_GROUP_BASE + peers.leader, 0, 1, 1, (), 9),
        Expect(TRANSIENT_GROUP_BASE + 9, 0, 1, 1, (), peers.member),
    ]
    envelope.peer_messages = [
        HealthReport(host.clock.now_ms, (peers.member, peers.other, 9), Health(0), ((9, Health.LOW_ON_DISK),))
    ]
    host.receive(envelope)
    assert 9 not in host.flush(host.clock.now_ms).envelopes
    assert host.health.detector.shortages() == {}
    assert host.health.detector.suspected_ms(9) == 0


def test_beat_with_an_incomplete_position_is_invalid(peers: Peers) -> None:
    envelope = peers.message(peers.member, peers.leader)
    envelope.peer_messages = [Beat((2000, 1, 1))]  # a group that this node does not know is ignored
    peers.host(peers.leader).receive(envelope)
    envelope.peer_messages = [Beat((1, 1))]
    with pytest.raises(PeerProtocolError, match="incomplete position"):
        peers.host(peers.leader).receive(envelope)


def test_proposal_that_is_no_roster_is_invalid(peers: Peers) -> None:
    envelope = peers.message(peers.member, peers.leader)
    envelope.peer_messages = [RosterProposal(b"[]")]
    with pytest.raises(PeerProtocolError, match="malformed roster"):
        peers.host(peers.leader).receive(envelope)


def test_expect_of_what_was_never_sent_is_invalid(peers: Peers) -> None:
    """A transient group is spoken for by its owner alone."""
    host = peers.host(peers.member)
    epoch = host.transients.proxies[TRANSIENT_GROUP_BASE + peers.leader].pipeline.epoch
    for expect, text in (
        (Expect(2000, 1, 1, 1), "there is no shard 2000"),
        (Expect(TRANSIENT_GROUP_BASE + peers.other, 0, epoch, 1), "is not the transient group of node"),
        (Expect(TRANSIENT_GROUP_BASE + 9, 0, epoch, 1), "is not the transient group of node"),
        (Expect(TRANSIENT_GROUP_BASE + peers.leader, 0, epoch, 1 << 20), "had no batch"),
        (Expect(TRANSIENT_GROUP_BASE + peers.other, 0, epoch, 1 << 20, (), peers.member), "had no batch"),
        (Expect(TRANSIENT_GROUP_BASE + peers.leader, 0, epoch, 1, (), NO_NODE), "passed on to node"),
    ):
        envelope = peers.message(peers.leader, peers.member)
        envelope.expects = [expect]
        with pytest.raises(PeerProtocolError, match=text):
            host.receive(envelope)


def test_snapshot_that_no_group_can_have_is_invalid(peers: Peers) -> None:
    """It would take the place of what is here."""
    host, term = peers.host(peers.member), peers.term
    offers = [
        (peers.state(term=term + 1), "cannot have come to entry"),
        (peers.state(index=FAR), "cannot have come to entry"),
        (peers.state(ts=1 << 63), "cannot have come to entry"),
        (peers.state(configuration=Configuration(())), "cannot have members"),
        (peers.state(configuration=Configuration((1, NO_NODE))), "cannot have members"),
        (peers.state(machine_version=FIRST + 1), f"of the newer version {FIRST + 1}"),
    ]
    for meta, text in offers:
        envelope = peers.message(peers.leader, peers.member)
        envelope.peer_messages = [SnapshotOffer(1, term, meta, 1)]
        with pytest.raises(PeerProtocolError, match=text):
            host.receive(envelope)
    for message in (
        SnapshotAccept(2000, term, 1, 1),
        SnapshotPartReply(2000, term, 1, 0, ok=True, transfer=1),
        SnapshotPart(2000, term, 1, 0, (), (), last=True, transfer=1),
        SnapshotPart(1, term, 5, 0, (peers.entry(b"", index=6),), (), last=True, transfer=1),
    ):
        envelope = peers.message(peers.leader, peers.member)
        envelope.peer_messages = [message]
        with pytest.raises(PeerProtocolError, match=r"no shard 2000|cannot hold"):
            host.receive(envelope)


def test_state_that_nobody_can_become_is_not_installed() -> None:
    """It would be durable by the time at which it is read, and end the node at each start."""
    peers = Peers()
    host = peers.host(peers.member)
    meta = peers.state()
    envelope = peers.message(peers.leader, peers.member)
    rows = ((b"ms", b"no python"),)
    part = SnapshotPart(1, peers.term, meta.index, 0, (), rows, last=True, transfer=1)
    envelope.peer_messages = [SnapshotOffer(1, peers.term, meta, 1), part]
    with pytest.raises(PeerProtocolError, match="that cannot be restored"):
        host.receive(envelope)
    assert host.groups[1].raft.last_index == peers.last


def test_checksums_that_are_none_are_invalid(peers: Peers) -> None:
    """Of an unknown group, or of no whole number of things."""
    for reports in (ChecksumReport(2000, 1, 0, 1, 0, 1, b""), ChecksumReport(1, 1, 0, 1, 0, 1, b"odd")):
        envelope = peers.message(peers.leader, peers.member)
        envelope.peer_messages = [reports]
        with pytest.raises(PeerProtocolError, match=r"no shard 2000|malformed checksums"):
            peers.host(peers.member).receive(envelope)


def test_copy_of_another_entry_than_was_asked_for_is_invalid(peers: Peers) -> None:
    """It would be stored under the number that it says."""
    for message in (
        RepairRequest(2000, 1),
        RepairReply(2000, 1, ()),
        RepairReply(1, 1, (peers.entry(b"", index=2),)),
        RepairReply(1, 1, (peers.entry(b"odd", index=1),)),
    ):
        envelope = peers.message(peers.leader, peers.member)
        envelope.peer_messages = [message]
        with pytest.raises(PeerProtocolError, match=r"no shard 2000|another entry|nobody can apply"):
            peers.host(peers.member).receive(envelope)


def test_process_that_cannot_have_started_is_invalid(peers: Peers) -> None:
    """Once believed, it would make the peer's real processes old ones."""
    host = peers.host(peers.member)
    for name, value, text in (
        ("boot", BOOT_MAX + 1, "cannot have started"),
        ("mark", MARK_MAX + 1, "cannot have come to mark"),
        ("clock_ms", 1 << 63, "no clock shows"),
    ):
        envelope = peers.message(peers.leader, peers.member)
        setattr(envelope, name, value)
        with pytest.raises(PeerProtocolError, match=text):
            host.receive(envelope)
