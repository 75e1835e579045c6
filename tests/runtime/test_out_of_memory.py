"""A node that has run out of memory says so, holds back links and readers, and lets them go when it has room."""

import errno
import json
from collections.abc import Callable
from pathlib import Path

import pytest

from node.management.finding import Text, mention
from node.runtime.out_of_memory import HOLD_S_MIN, MARKER_FILE, REFRESH_S, STABLE_S, OomRecovery
from node.session.flow_control.memory_guard import UNMEASURED_ROOM, Room
from node.storage.crash_marker import CRASH_FILE
from node.system.memory import Usage
from node.system.memory_alarm import CLEAR_SHARE, is_out_of_memory
from tests.management.advice import advice_of
from tests.node.parts import memory_guard_of
from tests.session.delivery.stream_clients import offsets, reader, writer
from tests.session.loopback import Loopback


class Machine:
    """Processes follow each other on one data directory."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.kills, self.now_s = directory, {"container": 0, "machine": 0}, 0.0
        self.usage = Usage(60 << 20, 90 << 20, 0)
        self.usable_bytes, self.has_replayed = 200 << 20, True
        self.start()

    def start(self) -> None:
        self.broker = Loopback()
        self.process = OomRecovery(
            self.directory,
            kills=lambda: dict(self.kills),
            usage=lambda: self.usage,
            usable_bytes=lambda: self.usable_bytes,
            clock=lambda: self.now_s,
        )
        self.process.serve(lambda: self.has_replayed)
        self.wait(0)

    def wait(self, seconds: float, holders: str | None = None) -> None:
        self.now_s += seconds
        if self.process.poll(memory_guard_of(self.broker), Text(holders) if holders else None):
            self.process.write()

    def fail(self) -> None:
        self.process.fail(lambda: Text("the links"))
        self.process.close()
        self.start()

    def kill_for_memory(self) -> None:
        self.kills = {key: count + 1 for key, count in self.kills.items()}
        self.start()

    def crash(self) -> None:
        (self.directory / "store").mkdir(exist_ok=True)
        with (self.directory / "store" / CRASH_FILE).open("a") as file:
            file.write("Fatal Python error: Aborted\n")
        self.start()

    def alarm(self) -> str | None:
        found = self.process.alarm(lambda: Text("the queues"))
        return found.text.full if found else None


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def test_next_process_names_what_held_most_and_waits_for_room(machine: Machine, caplog) -> None:
    machine.fail()
    assert "ran out of memory; most was held by the links" in caplog.text
    machine.broker.frontend.set_headroom(Room(0, 4 << 20), [])
    machine.wait(2 * HOLD_S_MIN)
    with advice_of("out_of_memory", machine.alarm) as text:
        assert "most is now held by the queues" in text
        machine.broker.frontend.set_headroom(UNMEASURED_ROOM, [])
        machine.wait(0)


def test_reader_gets_one_message_at_a_time_until_the_hold_ends(machine: Machine) -> None:
    machine.fail()
    writer(machine.broker, 5)
    client = reader(machine.broker, offset="first")
    machine.wait(HOLD_S_MIN - 1)
    machine.broker.tick(50)
    assert offsets(client) == [0]
    machine.wait(1)
    machine.broker.tick(50)
    assert offsets(client) == [1, 2, 3, 4]


def test_hold_doubles_with_each_relapse_until_the_node_has_been_stable(machine: Machine) -> None:
    machine.fail()
    machine.wait(HOLD_S_MIN)
    machine.fail()
    machine.wait(HOLD_S_MIN)
    assert "2 times in a row" in machine.alarm()
    machine.wait(HOLD_S_MIN)
    machine.wait(STABLE_S)
    machine.fail()
    machine.wait(HOLD_S_MIN)
    assert machine.alarm() is None


@pytest.mark.parametrize("end", [Machine.kill_for_memory, Machine.crash])
def test_end_during_the_memory_alarm_counts(machine: Machine, end: Callable[[Machine], None]) -> None:
    machine.wait(1, "the bindings")
    end(machine)
    assert (
        "during a memory alarm, probably killed for its memory; most was held by the bindings"
        in machine.alarm()
    )


def test_kill_by_a_person_does_not_count_even_during_the_memory_alarm(machine: Machine) -> None:
    machine.wait(1, "the bindings")
    machine.start()
    assert machine.alarm() is None


def test_end_during_the_memory_alarm_counts_where_the_kernel_counts_no_kills(machine: Machine) -> None:
    machine.kills = {}
    machine.start()
    machine.wait(1, "the bindings")
    machine.start()
    assert "during a memory alarm" in machine.alarm()


@pytest.mark.parametrize(
    ("kills", "counts"),
    [
        ({"container": 1, "machine": 1}, True),
        ({"container": 0, "machine": 1}, False),
        ({"new container": 0, "machine": 1}, True),
        ({"new container": 0, "machine": 0}, False),
        ({"new container": 1, "rebooted machine": 1}, False),
    ],
)
def test_other_kill_counts_if_the_nearest_cgroup_has_had_one_for_memory(
    machine: Machine, kills: dict[str, int], counts: bool
) -> None:
    machine.wait(1, "an alarm that has ended")
    machine.wait(1)
    machine.kills = kills
    machine.start()
    assert (machine.alarm() is not None) == counts


def test_kill_that_the_process_has_survived_does_not_count(machine: Machine) -> None:
    machine.kills = {"container": 1, "machine": 1}
    machine.wait(REFRESH_S)
    machine.start()
    assert machine.alarm() is None


def test_clean_stop_ends_the_hold(machine: Machine) -> None:
    machine.fail()
    machine.wait(1, "the queues")
    machine.process.close()
    machine.kill_for_memory()
    assert machine.alarm() is None


def test_memory_of_the_last_process_outlasts_a_clean_stop_and_a_start_that_is_cut_short(
    machine: Machine,
) -> None:
    machine.usage = Usage(100 << 20, 130 << 20, 0, swapped=200 << 20)
    machine.wait(REFRESH_S)
    machine.process.close()
    machine.usage, machine.has_replayed = Usage(60 << 20, 90 << 20, 0), False
    machine.start()
    machine.start()
    assert machine.process.last_usage == Usage(300 << 20, 330 << 20, 0)
    machine.has_replayed = True
    machine.wait(REFRESH_S)
    machine.start()
    assert machine.process.last_usage == machine.usage


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"kills": null}', "\xff"])
def test_damaged_note_is_ignored(machine: Machine, text: str) -> None:
    (machine.directory / MARKER_FILE).write_text(text)
    machine.start()
    assert machine.alarm() is None


@pytest.mark.parametrize("name", ["jobs", "\udcff", "\x01" * 1000], ids=["plain", "no UTF-8", "long"])
def test_note_keeps_the_subjects(machine: Machine, name: str) -> None:
    machine.process.fail(lambda: mention("queue", "a secret", vhost="shop", name=name))
    machine.start()
    text = machine.process.alarm(Text).text
    assert "held by a secret;" in text.render(["shop"])
    assert "held by a queue of another vhost;" in text.render(["/"])
    machine.fail()
    assert "2 times in a row" in machine.alarm(), "a short note replaces a long one"


def test_note_without_subjects_is_hidden_from_tenants(machine: Machine) -> None:
    note = {"boot": "", "kills": 0, "cause": "ended", "holders": "queue 'jobs' of vhost 'shop'", "ends": 0}
    (machine.directory / MARKER_FILE).write_text(json.dumps(note))
    machine.start()
    text = machine.process.alarm(Text).text
    assert "jobs" in text.full and "jobs" not in text.render(["shop", "/"])


@pytest.mark.parametrize("is_killed", [False, True])
def test_start_that_has_run_out_swaps_earlier_and_then_waits_until_the_limit_rises(
    machine: Machine, is_killed: bool
) -> None:
    def run_out() -> None:
        (machine.kill_for_memory if is_killed else machine.fail)()

    machine.has_replayed = False
    machine.start()
    assert machine.process.swap_share == CLEAR_SHARE
    run_out()
    assert (machine.process.reason_to_wait(), machine.process.swap_share) == (None, CLEAR_SHARE / 2)
    run_out()
    assert "200 MiB are too few" in machine.process.reason_to_wait()
    machine.wait(2 * HOLD_S_MIN)
    assert machine.process.reason_to_wait() is None, "the disk may have space now"
    assert machine.process.swap_share == CLEAR_SHARE / 4
    run_out()
    assert machine.process.reason_to_wait()
    machine.usable_bytes = 300 << 20
    assert machine.process.reason_to_wait() is None


def test_start_that_a_person_kills_changes_nothing(machine: Machine) -> None:
    machine.has_replayed = False
    for _ in range(4):
        machine.start()
    assert (machine.process.has_start_failed, machine.process.swap_share) == (False, CLEAR_SHARE)


def test_start_that_crashes_swaps_earlier_but_never_waits(machine: Machine) -> None:
    machine.has_replayed = False
    for _ in range(4):
        machine.crash()
    assert (machine.process.reason_to_wait(), machine.process.swap_share) == (None, CLEAR_SHARE / 2)


def test_start_lasts_through_the_replay_the_memory_alarm_and_the_hold(machine: Machine) -> None:
    machine.fail()
    assert machine.process.is_starting
    machine.wait(STABLE_S, "the queues")
    assert machine.process.is_starting and machine.alarm() is None
    machine.has_replayed = False
    machine.wait(1)
    assert machine.process.is_starting
    machine.has_replayed = True
    machine.wait(1)
    assert not machine.process.is_starting


def test_failure_between_the_replay_and_the_next_measurement_is_not_that_of_the_start(
    machine: Machine,
) -> None:
    machine.has_replayed = False
    machine.start()
    machine.has_replayed = True
    assert "during the start" not in machine.process.fail(Text)


def test_successful_start_makes_up_for_failed_ones(machine: Machine) -> None:
    for _ in range(2):
        machine.fail()
    machine.wait(2 * HOLD_S_MIN)
    machine.fail()
    assert (machine.process.reason_to_wait(), machine.process.swap_share) == (None, CLEAR_SHARE)


def test_process_restarts_only_if_the_next_one_will_do_something_else(tmp_path: Path) -> None:
    def restarts(directory: Path) -> bool:
        process = OomRecovery(directory)
        process.reason_to_wait()
        process.fail(Text)
        return process.should_restart

    assert [restarts(tmp_path) for _ in range(3)] == [True, True, False]
    assert not restarts(tmp_path / "missing")


@pytest.mark.parametrize("number", [errno.ENOMEM, errno.EIO])
def test_failed_allocation_is_found_behind_another_error(number: int) -> None:
    error = ValueError()
    error.__cause__ = OSError(number, "")
    assert is_out_of_memory(error) == (number == errno.ENOMEM)
