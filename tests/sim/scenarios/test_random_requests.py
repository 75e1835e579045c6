"""Many channels, exclusive queues that come and go, a busy fanout: everybody is answered, and nothing stays behind."""

import pytest

from tests.sim.clients.random_requests import play
from tests.sweeps import sweep


@pytest.mark.parametrize("seed", sweep(range(1, 7), sample=[1]))
def test_clients_may_ask_for_anything_in_any_order(seed: int) -> None:
    play(seed, acts=100)


@pytest.mark.parametrize("seed", sweep(range(1, 4), sample=[1]))
def test_clients_of_several_nodes_may_ask_for_anything_in_any_order(seed: int) -> None:
    play(seed, nodes=3, acts=100)
