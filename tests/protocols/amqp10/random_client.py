"""A seeded client for fuzzing. It keeps to the protocol, except in a share of its steps."""

from collections.abc import Callable, Sequence
from random import Random
from typing import Any

from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.frames import decode_frame, encode_frame, frame_size
from tests.protocols.amqp10.client import (
    WIDE_WINDOW,
    WRAP,
    Client,
    Delivery,
    Link,
    Session,
    control_message,
    data_message,
)
from tests.protocols.amqp10.wire.random_values import damaged, random_composite

_BODIES = [p.Attach, p.Flow, p.Transfer, p.Disposition] * 4 + [p.Detach, p.Begin, p.End, p.Open, p.Close]
_OUTCOMES: list[Any] = [p.ACCEPTED] * 4 + [p.RELEASED, p.Rejected(), p.Modified(delivery_failed=True), None]


def plain_message(rng: Random) -> bytes:
    return data_message(rng.randbytes(rng.choice([8, 8, 8, 600, 3000])))


class RandomClient:
    """After its first wrong frame, it checks only that the server's frames are well formed."""

    def __init__(
        self,
        rng: Random,
        addresses: Sequence[str],
        wrong_share: float,
        message: Callable[[Random], bytes] = plain_message,
    ) -> None:
        self.client = Client()
        self.sessions: list[Session] = []
        self.links: list[Link] = []
        self.sent: dict[tuple[Link, int], bytes] = {}
        self.consumed: list[Delivery] = []  # accepted or rejected
        self.settle_modes = [p.SEND_UNSETTLED, p.SEND_SETTLED, p.SEND_MIXED, p.SEND_MIXED]
        self.has_erred = False
        self.txn_share = 0.0  # of its steps that control transactions
        self.posted: dict[tuple[Link, int], bytes] = {}  # the transactions of messages in `sent`
        self.retired: list[tuple[bytes, Delivery]] = []  # as `consumed`, with their transactions
        self.commits: dict[bytes, tuple[Link, int]] = {}  # the messages that have asked for them
        self._discharged: set[bytes] = set()
        self._rng, self._addresses, self._wrong_share, self._message = rng, addresses, wrong_share, message

    def step(self) -> None:
        rng = self._rng
        sessions = [session for session in self.sessions if not session.is_ending]
        links = [link for link in self.links if not link.is_detaching and link.session in sessions]
        if not sessions or rng.random() < 0.02:
            channel = min(set(range(len(sessions) + 1)) - {session.channel for session in sessions})
            window, first_id = rng.choice([0, 1, 3, 50, WIDE_WINDOW]), rng.choice([0, 1, WRAP - 3])
            self.sessions.append(self.client.begin(channel, window=window, first_id=first_id))
        elif rng.random() < self._wrong_share:
            self._err(rng.choice(sessions))
        elif self.txn_share and rng.random() < self.txn_share:
            self._control(rng.choice(sessions))
        elif len(links) < 2 or rng.random() < 0.06:
            self._attach(rng.choice(sessions))
        elif rng.random() < 0.04:
            link = rng.choice(links)
            link.detach() if rng.random() < 0.8 else link.session.end()
        elif type((link := rng.choice(links)).attach.target) is p.Coordinator:
            self._control(link.session)
        elif link.attach.role is p.SENDER:
            self._send(link)
        else:
            self._consume(link)

    def _attach(self, session: Session) -> None:
        rng = self._rng
        address, mode = rng.choice(self._addresses), rng.choice(self.settle_modes)
        if rng.random() < 0.5:
            link = session.sender(
                address, snd_settle_mode=mode, initial_delivery_count=rng.choice([0, WRAP - 2])
            )
        else:
            bytes_max = rng.choice([0] * 9 + [2000])
            link = session.receiver(
                address, rng.choice([0, 1, 20]), snd_settle_mode=mode, max_message_size=bytes_max
            )
        self.links.append(link)

    def _control(self, session: Session) -> None:
        rng, declared = self._rng, self._declared()
        links = [link for link in self.links if type(link.attach.target) is p.Coordinator]
        links = [link for link in links if link.session is session and not link.is_detaching]
        if not links:
            self.links.append(session.sender(p.Coordinator()))
        elif declared and rng.random() < 0.5:
            txn, link = rng.choice(declared)
            if link.credit and not (link.is_detaching or link.session.is_ending):
                self._discharged.add(txn)
                if rng.random() < 0.7:
                    self.commits[txn] = link, link.discharge(txn)
                else:
                    link.discharge(txn, fail=True)
        elif links[0].credit and len(declared) < 3:
            links[0].send(control_message(p.Declare()))

    def _declared(self) -> list[tuple[bytes, Link]]:
        return [
            (state.txn_id, link)
            for link in self.links
            for state in link.outcomes.values()
            if type(state) is p.Declared and state.txn_id not in self._discharged
            if not (link.is_detaching or link.session.is_ending)
        ]

    def _some_txn(self) -> bytes | None:
        declared = self._declared() if self.txn_share else []
        return self._rng.choice(declared)[0] if declared and self._rng.random() < 0.8 else None

    def _send(self, link: Link) -> None:
        rng = self._rng
        for _ in range(min(link.credit, rng.randint(1, 4))):
            message = self._message(rng)
            if rng.random() < 0.1:
                link.start(message[:10], more=True)
                link.transfer(b"", aborted=True)
            else:
                is_settled = link.attach.snd_settle_mode == p.SEND_SETTLED
                txn = self._some_txn()
                key = link, link.send(message, settled=is_settled, piece_bytes=rng.choice([0, 500]), txn=txn)
                self.sent[key] = message
                if txn is not None:
                    self.posted[key] = txn

    def _consume(self, link: Link) -> None:
        rng = self._rng
        link.session.window = rng.choice([link.session.window] * 5 + [0, 2, 9])
        if link.deliveries and rng.random() < 0.5:
            first = rng.choice(link.deliveries[-5:]).id
            last, outcome = rng.choice([None, link.deliveries[-1].id]), rng.choice(_OUTCOMES)
            if txn := self._some_txn():
                state = p.TransactionalState(txn, outcome)
                link.session.write(p.Disposition(p.RECEIVER, first, last, rng.random() < 0.5, state))
            else:
                link.session.settle(first, last, outcome)
            if isinstance(outcome, p.Accepted | p.Rejected):
                got = [each for one in self.links if one.session is link.session for each in one.deliveries]
                got = [each for each in got if first <= each.id <= (last or first)]
                if txn:
                    self.retired += [(txn, each) for each in got]
                else:
                    self.consumed += got
        elif rng.random() < 0.3:
            link.session.flow(echo=rng.random() < 0.2)
        else:
            link.flow(rng.choice([0, 1, 5, 1000]), drain=rng.random() < 0.3, echo=rng.random() < 0.2)

    def _err(self, session: Session) -> None:
        rng, output = self._rng, self.client.output
        self.has_erred = True
        if output and rng.random() < 0.2:
            output[-1] = damaged(rng, output[-1])
            return
        body = random_composite(rng, rng.choice(_BODIES), rng.choice([0.1, 0.5]))
        if hasattr(body, "handle") and rng.random() < 0.9:
            known = [
                link.attach.handle for link in self.links if link.session is session and not link.is_detaching
            ]
            handle = rng.randrange(20, 200) if type(body) is p.Attach else rng.choice(known or [0])
            object.__setattr__(body, "handle", handle)
        if type(getattr(body, "state", None)) is p.TransactionalState and (txn := self._some_txn()):
            object.__setattr__(body.state, "txn_id", txn)
        output.append(
            encode_frame(session.channel, body, self._message(rng) if type(body) is p.Transfer else b"")
        )

    def receive_data(self, data: bytes) -> None:
        """`data` has whole frames."""
        if not self.has_erred:
            self.client.receive_data(data)
        offset = 0
        while offset < len(data):
            if data.startswith(b"AMQP", offset):
                offset += 8
                continue
            error = getattr(decode_frame(data, offset).body, "error", None)
            assert error is None or error.condition != "amqp:internal-error", error
            offset += frame_size(data, offset, len(data) - offset)
