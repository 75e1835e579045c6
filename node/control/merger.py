"""The leader's half of merging: it reads the messages of a stream's small entries, and submits copies.

`queues.streams.merging` has the reason.
"""

from typing import Final

from node.broker.queues import commands
from node.broker.queues.streams import merging
from node.broker.queues.streams.commands import merge, skip_merge
from node.control.jobs import Job, JobKind
from node.session.pending_requests import Script

IN_FLIGHT_MAX: Final = 4
"""Merges of one group that have begun and are not applied."""
COPY_BYTES_MAX: Final = 1 << 20
"""A merge ends early with so many bytes. The machine has weighed only the bodies, and headers may be large."""


def merge_window(job: Job, uid: int) -> Script:
    stream = job.machine.stream(uid)
    assert stream is not None, "a merge is due in it"
    window, records, size_bytes = merging.next_window(stream)[0], list[bytes](), 0
    for extent in window:
        try:
            found = commands.find((yield from job.read(extent.log_index)).data, *extent.run[1:4])
        except KeyError:
            found = None
        if found is None or not found.data or found.messages < extent.end - extent.start:
            # The entry is lost, or retention has dropped messages meanwhile.
            yield from job.commit(skip_merge(uid, window[0].start, extent.end))
            return
        records.append(found.records)
        size_bytes += len(records[-1])
        del found  # it has the whole entry
        if size_bytes >= COPY_BYTES_MAX:
            break
    yield from job.commit(merge(uid, window[0].start, extent.end, extent.log_index, records))


MERGES: Final = JobKind(
    lambda machine: machine.to_merge,
    merge_window,
    growth=None,
    step_items_max=lambda: merging.WINDOW_WEIGHT // merging.EXTENT_WEIGHT,
    running_max=IN_FLIGHT_MAX,
)
"""A merge replaces many runs by one."""
