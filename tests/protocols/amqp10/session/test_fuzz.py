"""Random clients on whole nodes: no fault, no hang, no lost message, and no memory that stays charged."""

from collections.abc import Callable
from random import Random

import pytest

from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import decode_message, encode_message
from tests.node.parts import context_of, transaction_budget_of
from tests.protocols.amqp10.client import WIDE_WINDOW, Link
from tests.protocols.amqp10.random_client import RandomClient, plain_message
from tests.protocols.amqp10.session.simulated import Peer, Q, Site, request
from tests.protocols.amqp10.wire.random_messages import Generator
from tests.protocols.amqp10.wire.random_values import damaged, random_value
from tests.sweeps import sweep

ADDRESSES = [Q] * 4 + [
    "/queues/s",
    "/queues/none",
    "made",
    "/topic/t",
    "/exchanges/amq.topic/t",
    "/queue",
    "/management",
]
ARGUMENTS = [{}, {}, {"x-single-active-consumer": True}, {"x-max-length": 5, "x-overflow": "reject-publish"}]
PATHS = [
    "/queues/made",
    "/queues/made/messages",
    "/exchanges/x",
    "/bindings",
    "/bindings?src=x",
    "/auth/tokens",
]
KEYS = [
    "arguments",
    "durable",
    "exclusive",
    "auto_delete",
    "type",
    "source",
    "binding_key",
    "destination_queue",
]


class RandomPeer(Peer):
    def __init__(self, site: Site, user: RandomClient, frame_max: int) -> None:
        super().__init__(site, site.node)
        self.user, self.client = user, user.client
        site.peers[self.client] = self
        self.client.connect(max_frame_size=frame_max)

    def received(self, data: bytes) -> None:
        self.user.receive_data(data)


def odd_message(rng: Random) -> bytes:
    if rng.random() < 0.3:
        body = {key: rng.choice(["made", random_value(rng)]) for key in rng.sample(KEYS, rng.randrange(4))}
        return encode_message(request(rng.choice(["GET", "PUT", "POST", "DELETE"]), rng.choice(PATHS), body))
    message = b"".join(Generator(rng.random()).message())
    return rng.choice([message, message, damaged(rng, message), plain_message(rng)])


def honest_clients(site: Site, rng: Random) -> None:
    peers = [RandomPeer(site, RandomClient(rng, [Q], 0), size) for size in (512, 4096)]
    for peer in peers:
        peer.user.settle_modes.remove(p.SEND_SETTLED)
    _run(site, rng, peers)
    _leave(site, rng, peers)
    rest = site.receiver()
    site.drain(rest, 10_000)
    accounted = rest.deliveries + [each for peer in peers for each in peer.user.consumed]
    accepted = [
        message
        for peer in peers
        for (link, each), message in peer.user.sent.items()
        if link.outcomes.get(each) == p.ACCEPTED
    ]
    assert {decode_message(each).value for each in accepted} <= {each.message.value for each in accounted}


def transacting_clients(site: Site, rng: Random) -> None:
    """What is committed is there, or was consumed. Nothing is seen of a transaction without a commit."""
    peers = [RandomPeer(site, RandomClient(rng, [Q], 0), size) for size in (512, 4096)]
    for peer in peers:
        peer.user.settle_modes.remove(p.SEND_SETTLED)
        peer.user.txn_share = 0.15
    for _ in range(3):
        _run(site, rng, peers)
    _leave(site, rng, peers)
    rest = site.receiver()
    site.drain(rest, 10_000)
    seen, accounted = list(rest.deliveries), list(rest.deliveries)
    stored, hidden = set(), set()
    for user in [peer.user for peer in peers]:
        answers = {txn: link.outcomes.get(each) for txn, (link, each) in user.commits.items()}
        possible = {txn for txn, answer in answers.items() if not isinstance(answer, p.Rejected)}
        seen += [each for link in user.links for each in link.deliveries]
        accounted += user.consumed + [each for txn, each in user.retired if txn in possible]
        for key, txn in user.posted.items():
            if answers.get(txn) == p.ACCEPTED:
                stored.add(decode_message(user.sent[key]).value)
            elif txn not in possible:
                hidden.add(decode_message(user.sent[key]).value)
    assert stored <= {each.message.value for each in accounted}
    assert not hidden & {each.message.value for each in seen}


def odd_clients(site: Site, rng: Random) -> None:
    site.declare({"x-queue-type": "stream"}, name="s")
    peers = [
        RandomPeer(site, RandomClient(rng, ADDRESSES, share, odd_message), 1024) for share in (0, 0.03, 0.15)
    ]
    for peer in peers:
        peer.user.txn_share = rng.choice([0, 0.15])
    user = peers[0].user
    user.step()
    user.links += [
        user.sessions[0].receiver("/management", 5, name="m"),
        user.sessions[0].sender("/management", name="m"),
    ]
    _run(site, rng, peers)
    if rng.random() < 0.5:
        site.manage("DELETE", Q)
    _run(site, rng, peers)
    _leave(site, rng, peers)


def _run(site: Site, rng: Random, peers: list[RandomPeer]) -> None:
    for _ in range(200):
        rng.choice(peers).user.step()
        if rng.random() < 0.3:
            site.wait(rng.choice([1, 1, 1, 5, 5, 20, 20, 300]))


def _leave(site: Site, rng: Random, peers: list[RandomPeer]) -> None:
    for peer in peers:
        if not peer.user.has_erred and rng.random() < 0.7:
            _await_answers(site, peer.user)
            peer.client.close()
            site.until(lambda client=peer.client: client.closed)
            assert peer.client.closed == p.Close()
        peer.flush()
        peer.drop()
    site.wait(500)
    frontend = site.core.frontend
    assert (
        frontend.partial_bytes,
        frontend.pending_bytes,
        frontend.unread_bytes,
        frontend.consumer_count,
    ) == (0, 0, 0, 0)
    assert (transaction_budget_of(frontend).size_bytes, context_of(frontend).moves.transactions) == (0, {})
    assert frontend.channel_count == frontend.connection_count <= 1  # that of `site.manage`


def _await_answers(site: Site, user: RandomClient) -> None:
    """Each drain ends, and each message gets an outcome."""

    def is_live(link: Link) -> bool:
        return not (link.is_detaching or link.session.is_ending)

    receivers = [link for link in user.links if link.attach.role is p.RECEIVER]
    for link in filter(is_live, receivers):
        link.session.window = WIDE_WINDOW
        link.flow(3, drain=True)
    site.until(lambda: not any(link.credit for link in filter(is_live, receivers)), 20)
    sent = [*user.sent, *user.commits.values()]
    unsettled = [(link, each) for link, each in sent if each in link.session.unsettled]
    site.until(lambda: all(each in link.outcomes for link, each in unsettled if is_live(link)), 20)


@pytest.mark.each_choice
@pytest.mark.parametrize("clients", [honest_clients, transacting_clients, odd_clients])
@pytest.mark.parametrize("seed", sweep(range(1, 21), sample=[1, 2]))
def test_node_survives(clients: Callable[[Site, Random], None], seed: int) -> None:
    site, rng = Site(4 if seed % 10 == 0 else 1), Random(seed)
    site.declare(rng.choice(ARGUMENTS))
    clients(site, rng)
