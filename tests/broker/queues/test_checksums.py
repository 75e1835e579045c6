"""What replicas compare of their queues: the same where they are the same, however they came to be so."""

import os
import subprocess
import sys

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.queues import commands
from node.broker.queues.machine import QueueMachine
from tests.broker.queues.driver import HEADER_BYTES, Driver
from tests.broker.queues.random_log import random_log
from tests.broker.queues.whole_state import state_bytes
from tests.sweeps import sweep

ALL = 1000


@pytest.mark.parametrize("seed", sweep(range(8), sample=range(3)))
def test_checksum_is_the_same_after_a_restart(seed: int) -> None:
    """Saved runs stay packed, consumers and queues stand in another order: none of this is state."""
    driver = Driver()
    random_log(driver, seed, steps=80)
    driver.checkpoint()
    machines = [driver.machine, driver.machines[2], driver.restored()]
    first, second, third = [machine.checksums(0, ALL) for machine in machines]
    assert first == second == third
    for machine in machines:
        machine.origin_gone(ApplyContext(driver.index + 1, driver.ts + 1, 1))
    first, second, third = [machine.checksums(0, ALL) for machine in machines]
    assert first == second == third


@pytest.mark.parametrize("seed", sweep(range(8), sample=range(3)))
def test_checksum_shows_that_one_command_was_left_out(seed: int) -> None:
    """Whatever the command was, if it made a difference."""
    driver = Driver()
    random_log(driver, seed, steps=60)
    differing = QueueMachine(2)
    tick = bytes(HEADER_BYTES) + b"".join(commands.tick())
    for meta, data in driver.log:
        is_last = meta.index == driver.index
        differing.apply(meta, tick if is_last or data is None else data, HEADER_BYTES)
    assert state_bytes(differing) != state_bytes(driver.machine)
    assert differing.checksums(0, ALL) != driver.machine.checksums(0, ALL)


def test_parts_cover_all_queues_once() -> None:
    """A change of any queue shows in one part, and in no other."""
    driver = Driver()
    for uid in (30, 10, 50, 20, 40):
        driver.queue(uid)

    def parts() -> list[tuple[dict[int, int], int]]:
        found = [driver.machine.checksums(0, 2)]
        while found[-1][1]:
            found.append(driver.machine.checksums(found[-1][1], 2))
        return found

    before = parts()
    assert [following for _, following in before] == [30, 50, 0]
    for uid, part in ((10, 0), (20, 0), (30, 1), (40, 1), (50, 2)):
        driver.publish(1, uid)
        after = parts()
        assert [number for number in range(3) if after[number] != before[number]] == [part]
        assert {changed for changed, _ in after[part][0].items() ^ before[part][0].items()} == {uid}
        before = after


def test_checksum_is_the_same_under_other_hash_seeds() -> None:
    """Replicas are other processes."""
    code = (
        "from tests.broker.queues.driver import Driver; from tests.broker.queues.random_log import random_log;"
        "driver = Driver(); random_log(driver, seed=5, steps=80); print(driver.machine.checksums(0, 1000))"
    )
    outputs = {
        subprocess.run(
            [sys.executable, "-c", code],
            env={**os.environ, "PYTHONHASHSEED": seed, "PYTHONPATH": os.pathsep.join(sys.path)},
            check=True,
            capture_output=True,
            text=True,
        ).stdout
        for seed in ("1", "2")
    }
    assert len(outputs) == 1
