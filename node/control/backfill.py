"""The leader's half of a backfill: it rereads the entries of messages whose queue has new settings.

`handlers.reconfigure` has the reason. The leader replicates what it has read by the command `backfill`.
"""

from operator import ne

from node.broker.queues import commands
from node.broker.queues.commands import EntryTraits
from node.broker.queues.handlers import reconfigure
from node.control.jobs import Job, JobKind
from node.session.pending_requests import Script

ENTRIES_MAX = 16_384
"""Entries that one command covers."""
COMMAND_COST_IN_RUNS = 32
"""A command for one more queue is as much work as so many runs."""
RESUBMIT_MS = 10_000
"""A command that has had no effect after so long is made again: a former leader's late one may have undone it."""
_SIZES_PER_RUN_COST = 16


def backfill_range(job: Job, pending: tuple[int, tuple[int, int]]) -> Script:
    """The queue's pending range is a part of the job's key, so the job ends as soon as its command has an effect."""
    yield from _submit(job, pending[0])
    yield from job.sleep(RESUBMIT_MS)


def _submit(job: Job, uid: int) -> Script:
    request = job.machine.to_backfill(uid, ENTRIES_MAX)
    job.owed = _tick_budget_share(request.run_count)
    entry_traits: list[EntryTraits] = []
    last, part_count = request.last, 0  # about how many runs the traits can cut the messages into
    for index, command_offset in request.commands:
        if (
            part_count >= max(reconfigure.BACKFILL_RUNS_MAX, request.run_count)
            and index != entry_traits[-1].index
        ):
            last = entry_traits[-1].index
            break
        try:
            entry = yield from job.read(index)
        except KeyError:
            continue  # nobody will get these messages
        entry_traits.append(request.read(entry.data, index, command_offset, entry.ts))
        part_count += _estimated_run_count(entry_traits[-1])
        del entry  # very many jobs may wait for the disk
    command = commands.backfill(uid, request.revision, last, entry_traits)
    job.submit(command, _tick_budget_share(max(request.run_count, part_count)))


def _tick_budget_share(run_count: int) -> float:
    """A tick submits about `reconfigure.BACKFILL_RUNS_MAX` runs, for all queues together, so that no replica pauses."""
    return (COMMAND_COST_IN_RUNS + run_count) / reconfigure.BACKFILL_RUNS_MAX


def _estimated_run_count(traits: EntryTraits) -> int:
    """Each key or time may make a run of its own, and so does each size that differs from the one before.

    A unique id is about as much work.
    """
    sizes = traits.sizes
    by_size: int = max(sum(map(ne, sizes, sizes[1:])), len(sizes) // _SIZES_PER_RUN_COST)
    return max(len(traits.keys), len(traits.unique_ids), len(traits.times[0]) if traits.times else 0, by_size)


BACKFILL_JOB_KIND = JobKind(lambda machine: machine.backfill_pending.items(), backfill_range)
