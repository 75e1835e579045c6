"""Nodes that want to resync do so one after the other, whatever the network does to their envelopes."""

import random

import pytest

from cluster.membership.peer import Peer
from cluster.repair.resync import ResyncLock
from cluster.replication.envelope import Envelope, ResyncVote
from cluster.replication.messenger import Messenger


class Nodes:
    """Some nodes with links that lose, delay and reorder. A node that may resync is away for a while."""

    def __init__(self, seed: int, count: int) -> None:
        self.draw = random.Random(seed)
        self.ids = range(1, count + 1)
        self.boots = dict.fromkeys(self.ids, 1)
        self.peers = {
            node: {other: Peer(boot=1, up=True) for other in self.ids if other != node} for node in self.ids
        }
        self.in_flight: list[tuple[int, Envelope]] = []  # receiver, envelope
        self.consents = {node: self._consent(node) for node in self.ids}
        self.away: dict[int, int] = {}  # node: steps until it is whole again
        self.begun: list[int] = []

    def _consent(self, node: int) -> ResyncLock:
        def envelope(peer: int) -> Envelope:
            made = Envelope(node, self.boots[node], self.peers[node][peer].boot)
            self.in_flight.append((peer, made))
            return made

        return ResyncLock(node, self.peers[node], Messenger(envelope, ()))

    def step(self) -> None:
        """Something happens to an envelope, to a node that asks, or to one that was away."""
        for node in list(self.away):
            self.away[node] -= 1
            if not self.away[node]:
                self._return(node)
        node = self.draw.choice(self.ids)
        if node not in self.away:
            self.consents[node].request()
        for _ in range(min(len(self.in_flight), self.draw.randint(0, 4))):
            target, envelope = self.in_flight.pop(self.draw.randrange(len(self.in_flight)))
            if self.draw.random() < 0.7:
                self._receive(target, envelope)

    def _receive(self, target: int, envelope: Envelope) -> None:
        if target in self.away or envelope.to_boot != self.boots[target]:
            return
        if envelope.boot < self.peers[target][envelope.sender].boot:
            return
        lock = self.consents[target]
        for message in envelope.peer_messages:
            lock.receive(envelope.sender, message, is_intact=True)
        if lock.is_complete:
            self.begun.append(target)
            self.away[target] = self.draw.randint(1, 30)
            for other in self.ids:
                if other != target:
                    self.peers[other][target].up = False

    def _return(self, node: int) -> None:
        del self.away[node]
        self.boots[node] += 1
        self.consents[node] = self._consent(node)
        for other in self.ids:
            if other != node:
                self.peers[other][node].boot = self.boots[node]
                self.peers[other][node].up = True
                self.peers[node][other].up = other not in self.away


@pytest.mark.parametrize("seed", range(30))
def test_nodes_resync_one_at_a_time(seed: int) -> None:
    """All of them want it, at various times; each gets there, and never two at once."""
    nodes = Nodes(seed, count=3 + seed % 3)
    wishes = {node: nodes.draw.randint(0, 40) for node in nodes.ids}
    for step in range(6_000):
        for node, wish in wishes.items():
            if wish == step:
                nodes.consents[node].reason = "it is wrong"
        nodes.step()
        assert len(nodes.away) <= 1
        if len(nodes.begun) == len(nodes.ids):
            break
    assert sorted(nodes.begun) == list(nodes.ids)


def test_a_node_waits_for_the_consent_of_all() -> None:
    """With another one down it stays: the two together may have been the majority for something."""
    peers = {2: Peer(boot=1, up=True), 3: Peer(boot=1, up=False)}
    lock = ResyncLock(1, peers, Messenger(lambda peer: Envelope(1, 1, peers[peer].boot), peers))
    lock.reason = "it is wrong"
    lock.request()
    lock.receive(2, ResyncVote(is_consent=True), is_intact=True)
    assert not lock.is_complete
    peers[3].up = True
    lock.receive(3, ResyncVote(is_consent=True), is_intact=True)
    assert lock.is_complete
    peers[2].boot = 2  # a process that knows nothing of what was agreed
    assert not lock.is_complete


def test_a_node_that_is_not_whole_does_not_agree() -> None:
    """It has begun anew itself, and has not got everything back."""
    reports: list[Envelope] = []

    def envelope(peer: int) -> Envelope:
        reports.append(Envelope(1, 1, 1))
        return reports[-1]

    lock = ResyncLock(1, {2: Peer(boot=1, up=True)}, Messenger(envelope, ()))
    lock.receive(2, ResyncVote(is_consent=False), is_intact=False)
    assert reports == []
    lock.receive(2, ResyncVote(is_consent=False), is_intact=True)
    assert [made.peer_messages for made in reports] == [[ResyncVote(is_consent=True)]]
