"""The leader's half of a backfill: it rereads the entries of messages whose queue has new settings.

`handlers.reconfigure` has the reason. The leader replicates what it has read by the command `backfill`.
"""

from collections.abc import Generator
from typing import Any, NamedTuple

from node.broker.queues import commands
from node.broker.queues.backfill_cost import StepForecast, growth_bytes, part_count_of
from node.broker.queues.commands import EntryTraits
from node.broker.queues.commands.admin import extend_expiries
from node.broker.queues.commands.costs import Urgency
from node.broker.queues.handlers import reconfigure
from node.control.jobs import Growth, Job, JobKind
from node.session.pending_requests import Script

ENTRIES_MAX = 16_384
"""Entries that one command covers."""
COMMAND_COST_IN_RUNS = 32
"""A command for one more queue is as much work as so many runs."""
RESUBMIT_MS = 10_000
"""A command that has had no effect after so long is made again: a former leader's late one may have undone it."""
FORECAST_CHECKS = 40
"""After so many checks for room, a paused job reads its step again if messages have come or gone."""
RUNNING_MAX = 256
"""Jobs in one group. Each takes some KiB while it waits, and one policy may start any number."""
_SIZES_PER_RUN_COST = 16


class _Step(NamedTuple):
    """What was read of a request, up to the entry `last`. It may add `size_bytes`, and is the work of `run_count`."""

    request: reconfigure.BackfillRequest
    entry_traits: list[EntryTraits]
    last: int
    run_count: int
    size_bytes: int


def backfill_range(job: Job, pending: tuple[int, tuple[int, int]]) -> Script:
    """The queue's pending range is a part of the job's key, so the job ends as soon as its command has an effect."""
    uid = pending[0]
    while refused := _submit(job, uid, (yield from _read(job, uid))):
        if request := job.machine.to_extend(uid, ENTRIES_MAX):
            yield from _extend_expiries(job, uid, request)
        elif len(job.machine.backfill_pending) > RUNNING_MAX:
            yield from job.defer()
            return  # it starts again after the others, whose steps may be urgent
        else:
            yield from _await_room(job, uid, *refused)
    yield from job.sleep(RESUBMIT_MS)


def _read(job: Job, uid: int) -> Generator[None, Any, _Step]:
    request, settings = job.machine.to_backfill(uid, ENTRIES_MAX), job.machine.stored_queues()[uid].settings
    job.owed = _tick_budget_share(request.run_count)
    runs_max, bytes_max = max(reconfigure.BACKFILL_RUNS_MAX, request.run_count), job.allowance_bytes
    entry_traits: list[EntryTraits] = []
    last, run_count, part_count, size_bytes = request.last, 0, 0, 0
    for index, command_offset in request.commands:
        if (run_count >= runs_max or size_bytes >= bytes_max) and index != entry_traits[-1].index:
            last = entry_traits[-1].index
            break
        try:
            entry = yield from job.read(index)
        except KeyError:
            continue  # nobody will get these messages
        entry_traits.append(traits := request.read(entry.data, index, command_offset, entry.ts))
        part_count += (parts := part_count_of(traits))
        run_count += max(parts, len(traits.sizes) // _SIZES_PER_RUN_COST)
        size_bytes = growth_bytes(settings, parts=part_count, commands=len(entry_traits))
        del entry  # very many jobs may wait for the disk
    return _Step(request, entry_traits, last, max(request.run_count, run_count), size_bytes)


def _submit(job: Job, uid: int, step: _Step) -> tuple[int, StepForecast] | None:
    """Returns the size and the forecast of a step that is refused. Making one is as much work as the step."""
    job.owed = _tick_budget_share(step.run_count)
    if not job.admit(uid, step.size_bytes, Urgency.DEFERRABLE):
        queue = job.machine.stored_queues()[uid]
        forecast = StepForecast(queue, step.request, step.entry_traits)
        if not job.admit(uid, step.size_bytes, forecast.urgency(queue, job.log_time)):
            return step.size_bytes, forecast
    job.submit(commands.backfill(uid, step.request.revision, step.last, step.entry_traits), job.owed)
    return None


def _extend_expiries(job: Job, uid: int, request: reconfigure.BackfillRequest) -> Script:
    """One step of that. It sends only the commands of which a run would expire too early."""
    expiring = request.expiring_runs()
    entry_traits = []
    for index, command_offset in filter(expiring.__contains__, request.commands):
        try:
            entry = yield from job.read(index)
        except KeyError:
            continue  # nobody will get these messages
        traits = request.read(entry.data, index, command_offset, entry.ts)
        queue = job.machine.stored_queues()[uid]
        if any(reconfigure.extended(queue, run, traits) != run for run in expiring[index, command_offset]):
            entry_traits.append(traits)
        del entry  # as in `_read`
    yield from job.spend(_tick_budget_share(request.run_count))
    job.admit(uid, 0, Urgency.ALWAYS)
    yield from job.commit(extend_expiries(uid, request.revision, request.last, entry_traits))


def _await_room(job: Job, uid: int, size_bytes: int, forecast: StepForecast) -> Script:
    """It also ends when the forecast may be outdated."""
    queues = job.machine.stored_queues
    while not forecast.is_outdated(queues()[uid]):
        for _ in range(FORECAST_CHECKS):
            yield from job.defer()
            if len(job.machine.backfill_pending) > RUNNING_MAX:
                return
            if job.has_room(size_bytes, forecast.urgency(queues()[uid], job.log_time)):
                return


def _tick_budget_share(run_count: int) -> float:
    """A tick submits about `reconfigure.BACKFILL_RUNS_MAX` runs, for all queues together, so that no replica pauses."""
    return (COMMAND_COST_IN_RUNS + run_count) / reconfigure.BACKFILL_RUNS_MAX


BACKFILL_JOB_KIND = JobKind(
    lambda machine: machine.backfill_pending.items(),
    backfill_range,
    Growth(
        "applying changed settings to the older messages of", "undo the policy, consume or purge the messages"
    ),
    lambda: reconfigure.BACKFILL_RUNS_MAX,
    running_max=RUNNING_MAX,
    has_work=lambda machine, uid: uid in machine.backfill_pending,
)
