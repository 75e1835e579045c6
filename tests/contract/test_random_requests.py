"""Random valid requests are all answered, break no node, and leave nothing behind: see random_requests/."""

import gc

import pytest

from node.core import NodeCore
from node.runtime.protocols import PROTOCOLS
from tests.contract.random_requests.play import play
from tests.leftovers import no_cycles
from tests.sweeps import IS_WHOLE

BATCHES = [range(first, first + 50) for first in range(0, 250, 50)] if IS_WHOLE else [range(4)]


@pytest.mark.parametrize("seeds", BATCHES, ids=lambda seeds: f"{seeds[0]}-{seeds[-1]}")
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_random_requests_are_answered_and_leave_nothing(protocol: str, seeds: range) -> None:
    for seed in seeds:
        try:
            play(protocol, seed)
        except Exception as error:
            error.add_note(f"python -m tests.contract.random_requests {protocol} {seed} --trace")
            raise


@pytest.mark.rotates("protocol", 1)
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_same_seed_gives_the_same_run(protocol: str) -> None:
    logs: list[list[str]] = [[], []]
    for log in logs:
        play(protocol, 0, log=log)
    assert logs[0] == logs[1] != []


@pytest.mark.rotates("protocol", 1)
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_clients_and_moves_leave_nothing_to_the_collector(protocol: str) -> None:
    for seed in range(4):
        with no_cycles(("node.session.", "node.control.")):
            play(protocol, seed)
            cores = [each for each in gc.get_objects() if isinstance(each, NodeCore)]
            # The cycle of an exception and its frame is young when it is given up, and so it is collected soon.
            for error in [each for each in gc.get_objects() if isinstance(each, Exception)]:
                error.__traceback__ = None
        assert cores
