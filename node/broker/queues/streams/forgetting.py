"""Lets a stream forget unused names, a bounded number in each command. node/control/name_eviction.py decides when."""

from typing import Final

from node.broker.queues.commands.forgetting import ForgetProgress, RememberedState
from node.broker.queues.engine import Engine
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams.stream import Stream

NAMES_PER_SCAN = 1_024
"""Names that one command looks at."""
UNSAVED_NAMES_MAX: Final = 4_096


def on_names_changed(engine: Engine, queue: Queue, stream: Stream) -> None:
    """Call this when a stream may have gained or lost names."""
    if queue.kind.has_many_names:
        engine.with_many_names[queue.uid] = None
        engine.dirty.is_save_due |= (
            len(stream.offsets.dirty) + len(stream.publishing_ids.dirty) >= UNSAVED_NAMES_MAX
        )
    else:
        engine.with_many_names.pop(queue.uid, None)


def scan_last_use_times(
    queue: Queue, stream: Stream, what: RememberedState, after: bytes
) -> tuple[dict[bytes, int], bytes]:
    """The times of the next names that no reader has, and the name to go on behind. Empty: these were the last."""
    table = stream.names_of(what)
    in_use = queue.consumers.by_name if what is RememberedState.STORED_OFFSETS else {}
    names = table.after(after, NAMES_PER_SCAN)
    times = {name: table[name].ts for name in names if name not in in_use}
    return times, names[-1] if len(names) == NAMES_PER_SCAN else b""


def forget_unused(
    queue: Queue, stream: Stream, what: RememberedState, before_ms: int, scan: ForgetProgress
) -> ForgetProgress:
    """Take one step. A publisher that still has a forgotten name is refused until it declares it again."""
    table, (times, after) = stream.names_of(what), scan_last_use_times(queue, stream, what, scan.after)
    return ForgetProgress(
        scan.forgotten + sum([table.forget(name) for name, ts in times.items() if ts < before_ms]), after
    )
