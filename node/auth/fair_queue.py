"""A bounded queue of login checks, served by address in turn, so that a flood delays only its sender."""

import asyncio
from collections import Counter, deque
from collections.abc import Callable, Coroutine
from typing import Any, Final, NamedTuple

WAITING_MAX: Final = 20_000
"""The weight of all waiting checks. Half of it is kept for addresses that have none waiting."""
WAITING_PER_ADDRESS_MAX: Final = 2_000


def weight_of(user: str, password: str) -> int:
    """A check counts once more for each 4 KiB of its credentials: they stay in memory after their client has left."""
    return 1 + (len(user) + len(password)) // 4096


class _Job[T](NamedTuple):
    work: Callable[[], Coroutine[Any, Any, T]]
    is_wanted: Callable[[], bool]
    weight: int
    result: asyncio.Future[T | None]


class FairQueue[T]:
    """Runs `running_max` jobs at once, and at most `running_per_address_max` of one address."""

    def __init__(self, *, running_max: int, running_per_address_max: int) -> None:
        self._running_max = running_max
        self._running_per_address_max = running_per_address_max
        self._jobs: dict[str, deque[_Job[T]]] = {}  # by address; none is empty
        self._weight_by_address: dict[str, int] = {}  # of `_jobs`
        self._waiting_weight = 0
        # Once each: the addresses that have a job and may start it.
        self._ready_addresses: deque[str] = deque()
        self._running_by_address: Counter[str] = Counter()
        self._tasks: set[asyncio.Task[T]] = set()

    def close(self) -> None:
        """Cancel the jobs that have not begun."""
        for jobs in self._jobs.values():
            for job in jobs:
                job.result.cancel()

    def has_room(self, address: str) -> bool:
        own = self._weight_by_address.get(address, 0)
        return own < WAITING_PER_ADDRESS_MAX and self._waiting_weight < (
            WAITING_MAX // 2 if own else WAITING_MAX
        )

    def submit(
        self,
        address: str,
        work: Callable[[], Coroutine[Any, Any, T]],
        is_wanted: Callable[[], bool],
        weight: int = 1,
    ) -> asyncio.Future[T | None]:
        """The result of `work`. None if it has not run: there was no room, or it was not wanted at its turn."""
        result: asyncio.Future[T | None] = asyncio.get_running_loop().create_future()
        if not self.has_room(address):
            result.set_result(None)
            return result
        if address not in self._jobs:
            self._jobs[address], self._weight_by_address[address] = deque(), 0
            if self._running_by_address[address] < self._running_per_address_max:
                self._ready_addresses.append(address)
        self._jobs[address].append(_Job(work, is_wanted, weight, result))
        self._weight_by_address[address] += weight
        self._waiting_weight += weight
        self._start_jobs()
        return result

    def _start_jobs(self) -> None:
        while self._ready_addresses and len(self._tasks) < self._running_max:
            address = self._ready_addresses.popleft()
            job = self._take_wanted(address)
            if job is not None:
                self._start(address, job)
            if address in self._jobs and self._running_by_address[address] < self._running_per_address_max:
                self._ready_addresses.append(address)

    def _take_wanted(self, address: str) -> _Job[T] | None:
        while jobs := self._jobs.get(address):
            job = jobs.popleft()
            self._weight_by_address[address] -= job.weight
            self._waiting_weight -= job.weight
            if not jobs:
                del self._jobs[address], self._weight_by_address[address]
            if not job.result.cancelled():
                if job.is_wanted():
                    return job
                job.result.set_result(None)
        return None

    def _start(self, address: str, job: _Job[T]) -> None:
        task = asyncio.create_task(job.work())
        self._tasks.add(task)
        self._running_by_address[address] += 1
        task.add_done_callback(lambda _: self._finish(address, job, task))

    def _finish(self, address: str, job: _Job[T], task: asyncio.Task[T]) -> None:
        self._tasks.remove(task)
        if address in self._jobs and self._running_by_address[address] == self._running_per_address_max:
            self._ready_addresses.append(address)
        self._running_by_address[address] -= 1
        if not self._running_by_address[address]:
            del self._running_by_address[address]
        if task.cancelled():
            job.result.cancel()
        elif not job.result.cancelled():
            if (error := task.exception()) is None:
                job.result.set_result(task.result())
            else:
                job.result.set_exception(error)
        self._start_jobs()
