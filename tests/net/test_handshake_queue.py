"""Which step of which client is computed next, when many wait."""

from node.net.handshake_queue import HandshakeQueue


def take_all(waiting: HandshakeQueue[int]) -> list[int]:
    return [waiting.take() for _ in range(len(waiting))]


def test_flood_from_one_address_delays_only_itself() -> None:
    """Another address is next, and has its turn again after one step of the flood. The newest step is taken first."""
    waiting = HandshakeQueue[int]()
    for number in range(4):
        waiting.add("crowd", number)
    waiting.add("client", 10)
    waiting.add("client", 11)
    assert take_all(waiting) == [11, 3, 10, 2, 1, 0]


def test_newest_address_comes_first() -> None:
    waiting = HandshakeQueue[int]()
    for number in range(3):
        waiting.add(str(number), number)
    assert take_all(waiting) == [2, 1, 0]


def test_machine_with_many_addresses_has_one_turn() -> None:
    """One machine can choose among all addresses of an IPv6 network."""
    waiting = HandshakeQueue[int]()
    waiting.add("2001:db8::1", 0)
    waiting.add("2001:db8:0:1::1", 10)
    waiting.add("2001:db8::2", 1)
    waiting.add("2001:db8::3", 2)
    assert take_all(waiting) == [10, 2, 1, 0]


def test_client_that_has_gone_leaves_nothing() -> None:
    waiting = HandshakeQueue[int]()
    for number, address in enumerate("aab"):
        waiting.add(address, number)
    for number in (1, 2, 2):
        waiting.discard(number)
    assert take_all(waiting) == [0]
