"""The core between a random client and a broker that answers late and at random."""

from collections import deque
from random import Random
from typing import Any

import pytest

from node.errors import NotFound, SoftError
from node.message.channel_events import Settle
from node.protocols.amqp10.connection.events import (
    Attached,
    TransactionalOutcomes,
    Transfers,
    TxnAction,
    TxnControl,
)
from node.protocols.amqp10.connection.outgoing import OutgoingLink
from node.protocols.amqp10.wire import performatives as p
from tests.protocols.amqp10.connection.peers import Peers, deliver
from tests.protocols.amqp10.random_client import RandomClient
from tests.protocols.amqp10.wire.random_values import damaged
from tests.sweeps import examples


class RandomBroker(Peers):
    def __init__(self, rng: Random) -> None:
        super().__init__(heartbeat_s=0, message_size_bytes_max=rng.choice([2000, 9000, 9000]))
        self.received: list[bytes] = []
        self.settled_count = 0
        self._rng = rng
        self._waiting: deque[Any] = deque()
        self._unsettled: set[tuple[object, int]] = set()
        self._next_id = 1
        self._holders: dict[object, int] = {}

    def feed(self, data: bytes) -> None:
        cut = self._rng.randrange(len(data) + 1)
        for piece in data[:cut], data[cut:]:
            self._waiting += self.core.receive_data(piece, self.now_ms)

    def work(self, share: float) -> None:
        while self._waiting and self._rng.random() < share:
            event = self._waiting.popleft()
            try:
                self._answer(event)
            except SoftError as error:
                event.link.fail(error)
        for link in [link for session in self.core.sessions.values() for link in session.links.values()]:
            try:
                self._serve(link)
            except SoftError as error:
                link.fail(error)

    def _answer(self, event: Any) -> None:
        match event:
            case Attached() if self._rng.random() < 0.1:
                raise NotFound("no queue")
            case Transfers(link, messages, first_seq):
                self.received += messages
                if first_seq:
                    link.confirm([(first_seq, first_seq + len(messages) - 1)], ok=self._rng.random() < 0.9)
                link.grant(20)
            case TxnControl(link, seq, verb, txn):
                link.settle(seq, seq, p.Declared(txn.id) if verb is TxnAction.DECLARE else p.ACCEPTED)
                link.grant(20)
            case TransactionalOutcomes(_, _, Settle() as settle):
                self._answer(settle)
            case Settle(channel, _, deliveries):
                for _, first, last in deliveries:
                    for each in range(first, last + 1):
                        self._unsettled.remove((channel, each))
                        self.settled_count += 1
            case _:
                self.answer(event)

    def _serve(self, link: object) -> None:
        rng = self._rng
        if rng.random() < 0.005:
            raise NotFound("the queue is deleted")
        if not isinstance(link, OutgoingLink):
            return
        holder = self._holders.setdefault(link, len(self._holders) + 1)
        for _ in range(min(link.sendable, rng.randrange(3))):
            deliver(link, bytes(rng.choice([1, 1, 1, 700, 2100])), first_id=self._next_id, holder=holder)
            self._unsettled.add((link, self._next_id))
            self._next_id += 1
        if link.is_draining:
            link.drained()


def run(seed: int, wrong_share: float) -> int:
    """Returns how many deliveries were settled."""
    rng = Random(seed)
    broker, user = RandomBroker(rng), RandomClient(rng, ["q"], wrong_share)
    core, client = broker.core, user.client
    user.txn_share = seed % 2 * 0.2
    client.connect(max_frame_size=rng.choice([512, 4096]))
    for _ in range(100):
        user.step()
        if rng.random() < 0.5:
            broker.feed(client.data_to_send())
            broker.work(0.9)
        if rng.random() < 0.5:
            user.receive_data(b"".join(core.data_to_send()))
        if client.opened and rng.random() < 0.02:
            broker.wait(10_000)
    if not user.has_erred:
        for session in user.sessions:
            session.end()
        broker.feed(client.data_to_send())
        broker.work(1)
        user.receive_data(b"".join(core.data_to_send()))
        assert all(session.ended == p.End() for session in user.sessions)
        assert not core.sessions
        outcomes = [(link.outcomes.get(each), message) for (link, each), message in user.sent.items()]
        answered = {message for state, message in outcomes if state and not _is_unknown_id(state)}
        assert answered <= set(broker.received) <= set(user.sent.values())
    else:
        core.lose()
    assert (core.partial_bytes, core.held_bytes) == (0, 0)
    assert not core._shared.transactions.open
    return broker.settled_count


def _is_unknown_id(state: object) -> bool:
    """The core gives this answer itself, to a message that has crossed the detach of its coordinator."""
    return isinstance(state, p.Rejected) and state.error.condition == "amqp:transaction:unknown-id"


@pytest.mark.parametrize("wrong_share", [0, 0.05])
def test_core_keeps_to_the_protocol_and_frees_everything(wrong_share: float) -> None:
    assert sum(run(seed, wrong_share) for seed in range(examples(80))) > 0


@pytest.mark.long
@pytest.mark.parametrize("wrong_share", [0, 0.03, 0.2])
@pytest.mark.parametrize("first", range(100, 600, 250))
def test_core_with_more_seeds(wrong_share: float, first: int) -> None:
    for seed in range(first, first + 250):
        run(seed, wrong_share)


def test_damaged_handshake_ends_by_itself() -> None:
    for seed in range(examples(2000)):
        peers = Peers(anonymous_user="nobody" * (seed % 2))
        peers.client.connect(vhost="v")
        peers.feed(damaged(Random(seed), peers.client.data_to_send()))
        peers.wait(100_000)
        peers.talk()
        assert (peers.core.closing, peers.core.partial_bytes) == (True, 0), seed
