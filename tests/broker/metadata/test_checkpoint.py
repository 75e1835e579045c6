"""Checkpoints: rows that restore to the same state, and the same bytes on every replica."""

import os
import subprocess
import sys
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cluster.replication.state_machine import ApplyContext
from node.broker.errors import UnknownCommand
from node.broker.metadata import changes as commands
from node.broker.metadata.fields import pack_fields
from node.broker.metadata.machine import MetadataMachine
from tests.broker.metadata.checkpoints import as_rows, restored, sample
from tests.broker.metadata.driver import NODE, MetadataDriver, queue


def everything(machine: MetadataMachine) -> list[Any]:
    """What can be read, in the order in which it is read."""
    seen: list[Any] = [
        machine.vhosts.names(),
        list(machine.accounts.users()),
        list(machine.topology.queues()),
    ]
    for vhost in machine.vhosts.names():
        seen += [
            list(machine.topology.exchanges(vhost)),
            list(machine.topology.bindings(vhost)),
            machine.accounts.permission("u", vhost),
        ]
    return seen


def test_restored_state_is_the_original() -> None:
    """It reads the same, saves the same, has nothing new to save, and goes on the same."""
    driver, copy = MetadataDriver(), MetadataMachine(NODE)
    for entry in sample():
        driver.run(*entry)
        copy = restored(as_rows(driver.machine), node=2)
        assert everything(copy) == everything(driver.machine)
        assert as_rows(copy) == as_rows(driver.machine)
        assert copy.checkpoint(full=False) == []
    later = b"".join(part for entry in sample() for command in entry for part in command)
    assert str(copy.apply(ApplyContext(50, 0, 3), later, 0)) == str(
        driver.machine.apply(ApplyContext(50, 0, 3), later, 0)
    )
    assert str(copy.origin_gone(ApplyContext(51, 0, 1))) == str(
        driver.machine.origin_gone(ApplyContext(51, 0, 1))
    )
    assert as_rows(copy) == as_rows(driver.machine)
    assert everything(copy) == everything(driver.machine)


@settings(max_examples=30)
@given(st.permutations(range(11)), st.lists(st.booleans(), min_size=11, max_size=11))
def test_incremental_checkpoints_add_up_to_a_full_one(order: list[int], saves: list[bool]) -> None:
    """A store that takes the changes of each checkpoint holds, in the end, what a full one says."""
    driver, store = MetadataDriver(), dict[bytes, bytes]()
    entries = sample()
    for number, save in zip(order, [*saves[:-1], True], strict=True):
        driver.run(*entries[number])
        driver.machine.checkpoint(full=True)  # takes nothing away from the next
        for key, value in driver.machine.checkpoint(full=False) if save else ():
            if value is None:
                store.pop(key, None)
            else:
                store[key] = value
    assert sorted(store.items()) == as_rows(driver.machine)
    assert everything(restored(sorted(store.items()))) == everything(driver.machine)


def test_initial_state_is_checkpointed_and_restored_from_no_rows() -> None:
    """The first checkpoint has it; a group that has no rows yet begins with it."""
    machine = MetadataMachine(NODE)
    assert machine.checkpoint(full=False) == as_rows(MetadataMachine(2))
    assert machine.checkpoint(full=False) == []
    assert as_rows(restored([])) == as_rows(machine)


def test_rows_of_a_newer_version_are_refused() -> None:
    """An older node must not read half of a state it does not know."""
    header = (b"\x01" + bytes(8), pack_fields("QQ", (2, 0)))
    with pytest.raises(UnknownCommand):
        restored([header])


def test_machine_needs_no_entry_once_it_is_applied() -> None:
    """All that matters is in the rows, so the log of the group can go."""
    driver = MetadataDriver()
    driver.queue("q")
    assert (dict(driver.machine.live()), driver.machine.take_dead()) == ({}, [])


def test_a_uid_is_never_given_twice() -> None:
    """Not after a delete, not after a restore, and not by an entry with more than 65,536 new entities."""
    driver = MetadataDriver()
    command = [commands.bind_queue(0, "/", "q", "amq.direct", f"{n}", {}, 1) for n in range(66_000)]
    driver.run(queue("q"), *command)
    copy = restored(as_rows(driver.machine))
    assert copy.revision == driver.machine.revision > (driver.index + 1) << 16
    copy.apply(ApplyContext(driver.index + 1, 0, NODE), b"".join(queue("p")), 0)
    record = copy.topology.queue("/", "p")
    assert record is not None and record.uid == driver.machine.revision + 1


PROGRAM = """
import hashlib
from tests.broker.metadata.checkpoints import as_rows
from tests.broker.metadata.checkpoints import sample
from tests.broker.metadata.driver import MetadataDriver
driver, effects = MetadataDriver(), []
for entry in sample():
    driver.run(*entry)
    effects.append(str(driver.effects))
print(hashlib.sha256(repr((as_rows(driver.machine), effects)).encode()).hexdigest())
"""


def test_hash_seed_makes_no_difference() -> None:
    """The same commands give the same bytes and effects whatever Python's string hashes are."""
    digests = [
        subprocess.run(
            [sys.executable, "-c", PROGRAM],
            env={**os.environ, "PYTHONHASHSEED": seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for seed in ("1", "2")
    ]
    assert digests[0] == digests[1] != ""


def test_checksum_is_the_same_after_a_restart_and_sees_every_row() -> None:
    """Rows come back table by table; replicas compare them in order of creation."""
    driver = MetadataDriver()
    for entry in sample():
        driver.run(*entry)
    rows = [(key, value) for key, value in driver.machine.checkpoint(full=True) if value is not None]
    copy = restored(rows)
    starts = range(0, len(rows), 3)
    assert [copy.checksums(start, 3) for start in starts] == [
        driver.machine.checksums(start, 3) for start in starts
    ]
    assert [copy.checksums(start, 3)[1] for start in starts] == [*starts[1:], 0]
    sums, _ = copy.checksums(0, len(rows))
    assert len(sums) == len(set(sums.values())) == len(rows)
