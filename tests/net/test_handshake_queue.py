"""Which step of which client is computed next, when many wait."""

import pytest

from node.net import handshake_queue
from node.net.handshake_queue import HandshakeQueue, HandshakeStep


def step(number: int) -> HandshakeStep:
    return HandshakeStep(lambda: True, lambda _: None, number)


def take_all(waiting: HandshakeQueue) -> list[float]:
    taken = []
    while next_step := waiting.take():
        taken.append(next_step.since_s)
    return taken


def test_flood_from_one_address_delays_only_itself() -> None:
    """Another address is next, and has its turn again after one step of the flood. The newest step is taken first."""
    waiting = HandshakeQueue()
    for number in range(4):
        waiting.add("crowd", step(number))
    waiting.add("client", step(10))
    waiting.add("client", step(11))
    assert take_all(waiting) == [11, 3, 10, 2, 1, 0]


def test_newest_address_comes_first() -> None:
    waiting = HandshakeQueue()
    for number in range(3):
        waiting.add(str(number), step(number))
    assert take_all(waiting) == [2, 1, 0]


def test_machine_with_many_addresses_has_one_turn() -> None:
    """One machine can choose among all addresses of an IPv6 network."""
    waiting = HandshakeQueue()
    waiting.add("2001:db8::1", step(0))
    waiting.add("2001:db8:0:1::1", step(10))
    waiting.add("2001:db8::2", step(1))
    waiting.add("2001:db8::3", step(2))
    assert take_all(waiting) == [10, 2, 1, 0]


def test_oldest_steps_are_evicted_when_there_are_too_many(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(handshake_queue, "STEPS_MAX", 2)
    waiting = HandshakeQueue()
    given_up = [waiting.add("crowd", step(number)) for number in range(4)]
    assert [each and each.since_s for each in given_up] == [None, None, 0, 1]
    given_up = [waiting.add("client", step(10))]
    assert [each and each.since_s for each in given_up] == [2]
    assert take_all(waiting) == [10, 3]
