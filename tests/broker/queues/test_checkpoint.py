"""Checkpoints of the queue machine: few rows for a long queue, and the same bytes everywhere."""

import os
import subprocess
import sys

import pytest

from node.broker.queues import commands
from node.broker.queues.machine import QueueMachine
from tests.broker.old_commands import get_one
from tests.broker.queues.driver import REQUEST_ID, Driver, config, enqueue_with
from tests.broker.queues.random_log import random_log
from tests.broker.queues.whole_state import state_bytes


def test_moving_queue_rewrites_only_its_ends() -> None:
    """A checkpoint costs what has changed, not what is queued."""
    driver = Driver()
    driver.queue()
    for _ in range(2000):
        driver.publish(1)
    assert len(driver.machine.checkpoint(full=False)) == 2 + 8  # 2000 runs of 256 a chunk
    driver.publish(1)
    driver.run(get_one(0, 1, 1, 7))
    rows = driver.machine.checkpoint(full=False)
    # The header, the chunks at head and tail, the holder and what it holds.
    assert len(rows) == 5
    assert sum(len(value or b"") for _, value in rows) < 18_000


def test_checkpoint_of_nothing_new_is_empty() -> None:
    """Also after a full one, and after a restore."""
    driver = Driver()
    random_log(driver, seed=1, steps=60)
    driver.checkpoint()
    assert driver.machine.checkpoint(full=False) == []
    driver.machine.checkpoint(full=True)
    assert driver.machine.checkpoint(full=False) == []
    assert driver.restored().checkpoint(full=False) == []


def test_deleted_queue_leaves_no_rows() -> None:
    """Every row that was saved for it is deleted."""
    driver = Driver()
    driver.queue()
    driver.checkpoint()
    before = dict(driver.store)
    driver.queue(8)
    driver.publish(600, 8)
    for _ in range(600):
        driver.publish(1, 8)
    driver.attach(1, 8, prefetch=900)
    driver.run(commands.requeue(1, [(1, 500)], failed=False))
    driver.checkpoint()
    assert len(driver.store) > len(before) + 4
    driver.run(commands.delete_queue(REQUEST_ID, 8, if_unused=False, if_empty=False))
    driver.checkpoint()
    assert driver.store == before


def test_deleted_queue_takes_delayed_messages_along_and_keeps_its_outbox() -> None:
    """Once that is dropped too, nothing of it stays alive or in the store."""
    driver = Driver()
    driver.queue(8)
    driver.checkpoint()
    before = dict(driver.store)
    driver.queue(config=config(x_dead_letter_exchange="dead", x_message_ttl=5))
    driver.run(enqueue_with([7], 2, delay_ms=1000, dedup_ids=(b"a", b"b")))
    driver.publish(2)
    driver.checkpoint()
    driver.wait(10)
    driver.run(enqueue_with([7], 1, delay_ms=2000))
    driver.run(commands.delete_queue(REQUEST_ID, 7, if_unused=False, if_empty=False))
    assert sum(driver.machine.live().values()) == 2, "only the dead letters outlive it"
    driver.run(commands.drop_outbox(7))
    driver.checkpoint()
    assert driver.store == before
    assert not driver.machine.live()
    assert not driver.machine.has_leader_tasks


def test_replay_from_a_checkpoint_equals_replay_from_the_start() -> None:
    """Both replicas see the same second half of the log, one of them from saved rows."""
    driver = Driver()
    random_log(driver, seed=2)
    driver.checkpoint()
    driver.machines[1] = driver.restored()
    random_log(driver, seed=3)
    assert state_bytes(driver.machines[1]) == state_bytes(driver.machines[2])
    assert driver.machines[1].live() == driver.machines[2].live()


def test_restore_refuses_rows_of_another_version() -> None:
    """A newer layout must not be read as ours."""
    machine = QueueMachine(1)
    with pytest.raises(ValueError, match="version"):
        machine.restore([(b"0", b"\1")])
    with pytest.raises(ValueError, match="not of a queue machine"):
        machine.restore([(b"0", b"\2"), (b"other", b"")])


def test_restore_of_no_rows_is_the_empty_machine() -> None:
    """The first start of a group."""
    driver = Driver()
    random_log(driver, seed=4, steps=20)
    driver.machine.restore([])
    assert state_bytes(driver.machine) == state_bytes(QueueMachine(2))


def test_same_log_gives_same_bytes_under_other_hash_seeds() -> None:
    """rabbit_fifo two_nodes_same_otp_version: raft.md 2.3 rule 3."""
    code = (
        "import hashlib; from tests.broker.queues.driver import Driver;"
        "from tests.broker.queues.random_log import random_log;"
        "driver = Driver(); random_log(driver, seed=5);"
        "from tests.broker.queues.whole_state import state_bytes;"
        "print(hashlib.sha256(state_bytes(driver.machine)).hexdigest())"
    )
    digests = [
        subprocess.run(
            [sys.executable, "-c", code],
            env={**os.environ, "PYTHONHASHSEED": seed, "PYTHONPATH": os.pathsep.join(sys.path)},
            check=True,
            capture_output=True,
            text=True,
        ).stdout
        for seed in ("1", "2")
    ]
    assert digests[0] == digests[1] != ""
