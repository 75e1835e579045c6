"""A job lives as long as its work and the leadership, and all jobs of a kind share the budget of a step."""

from types import SimpleNamespace
from typing import Any

from cluster.interfaces import RepairPending
from cluster.types import Entry
from node.control.jobs import READ_BYTES_MAX, Job, JobKind
from node.session.pending_requests import Script, Signal
from tests.control.lone_leader import LoneLeader


class Scene:
    """The job with the key n reads the entries n and n + 1, of half a budget each, and then goes on for ever."""

    def __init__(self, *due: int) -> None:
        self.machine: Any = SimpleNamespace(due=list(due))
        self.damaged: set[int] = set()
        self.seen: list[object] = []
        self.leader = LoneLeader(
            JobKind(lambda machine: machine.due, self._work, None, lambda: 1), self._read
        )

    def _read(self, index: int) -> Entry:
        if index in self.damaged:
            raise RepairPending
        return Entry(index, 1, 0, 0, bytes(READ_BYTES_MAX // 2))

    def _work(self, job: Job, key: int) -> Script:
        try:
            for index in (key, key + 1):
                self.seen.append((yield from job.read(index)).index)
            while True:
                yield from job.pause()
        finally:
            self.seen.append(f"{key} closed")

    def step(self) -> list[object]:
        self.seen.clear()
        self.leader.step(self.machine)
        return self.seen[:]


def test_jobs_share_the_budget_of_a_step() -> None:
    scene = Scene(10, 20)
    assert [scene.step() for _ in range(3)] == [[10, 11], [20, 21], []]


def test_job_that_takes_each_budget_keeps_no_other_from_starting() -> None:
    def work(job: Job, key: str) -> Script:
        while True:
            served.append(key)
            yield from job.spend(1.0)

    served: list[str] = []
    machine: Any = SimpleNamespace(due=["first", "second"])
    leader = LoneLeader(JobKind(lambda machine: machine.due, work, None, lambda: 1), Scene()._read)
    for _ in range(5):
        leader.step(machine)
    assert served == ["first", "first", "second", "first", "second"]


def test_job_that_waits_for_a_repair_holds_up_no_other() -> None:
    scene = Scene(10, 20)
    scene.damaged = {10}
    assert [scene.step(), scene.step()] == [[20, 21], []]
    scene.damaged = set()
    assert scene.step() == [10, 11]


def test_job_is_closed_before_it_could_go_on_with_work_that_has_ended() -> None:
    scene = Scene(10)
    scene.damaged = {10}
    scene.step()
    scene.damaged, scene.machine.due = set(), []
    assert (scene.step(), scene.leader.jobs.groups, len(scene.leader.requests)) == (["10 closed"], {}, 0)


def test_job_ends_with_the_leadership_and_begins_anew_with_the_next() -> None:
    scene = Scene(10)
    scene.step()
    scene.leader.jobs.step({})
    assert (scene.seen[-1], len(scene.leader.requests)) == ("10 closed", 0)
    assert scene.step() == [10, 11]


def test_job_of_a_machine_that_was_replaced_is_closed() -> None:
    scene = Scene(10)
    scene.step()
    scene.machine = SimpleNamespace(due=[10])
    assert scene.step() + scene.step() == ["10 closed", 10, 11]


def test_jobs_with_a_cache_read_the_same_entries_once() -> None:
    read, seen = [], []

    def work(job: Job, key: str) -> Script:
        for index in range(6):
            seen.append((key, (yield from job.read(index)).index))
        yield from job.wait(Signal())

    leader = LoneLeader(
        JobKind(lambda _: "abc", work, None, lambda: 1, cached_bytes=2 * READ_BYTES_MAX),
        lambda index: read.append(index) or Entry(index, 1, 0, 0, bytes(READ_BYTES_MAX // 4)),
    )
    for _ in range(6):
        leader.step(leader)
    assert (read, len(seen)) == (list(range(6)), 18)
    leader.jobs.step({})
    assert not leader.jobs.cached


def scanned(pauses: dict[str, int], steps: int) -> tuple[list[int], list[str]]:
    """What was read, and who has reached the end. Each scan pauses so often after each entry."""
    read, ended = [], []

    def work(job: Job, key: str) -> Script:
        for index in range(20):
            yield from job.scan(index)
            for _ in range(pauses[key]):
                yield from job.pause()
        ended.append(key)
        yield from job.wait(Signal())

    leader = LoneLeader(
        JobKind(lambda _: pauses, work, None, lambda: 1, cached_bytes=3_000),
        lambda index: read.append(index) or Entry(index, 1, 0, 0, bytes(index % 3 * 500)),
    )
    for _ in range(steps):
        leader.step(leader)
    leader.jobs.step({})
    assert not leader.jobs.cached and not leader.jobs.scan_positions
    return read, ended


def test_scans_of_unequal_speed_read_each_entry_once() -> None:
    assert scanned({"a": 1, "b": 2, "c": 5}, 110) == (list(range(20)), ["a", "b", "c"])


def test_scan_that_is_stuck_is_left_behind() -> None:
    assert scanned({"a": 1, "b": 1_000}, 70) == (list(range(20)), ["a"])
