"""Takes from readers their references to what the stream has dropped, or one that hangs would keep it on disk.

A reader has `GRACE_MS` for these messages. Then it holds only their delivery ids, as runs without an entry, so that its
credit, its acks and its stored offset stay as they were. Its node returns what it has not sent, and the reader goes on
at the oldest message.
"""

from node.broker.queues.effect_buffer import EffectBuffer
from node.broker.queues.state.consumer import Consumer, HeldRun
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, LOG_INDEX, NO_ENTRY, PLAIN_TRAITS, first_part, last_part
from node.broker.queues.streams.stream import Stream

GRACE_MS = 5_000
"""A dropped message stays readable for at least this time, and at most for twice as long."""
RELEASED_RUNS_MAX = 8192
"""About so many runs of a stream are released in one `apply`. The rest waits for the next entry."""


def advance_grace_period(queue: Queue, stream: Stream, effects: EffectBuffer) -> None:
    """End the grace period if it is over, and begin the next if the stream has dropped more."""
    if stream.grace_due_ts and _release_dropped_runs(queue, stream.grace_end_offset, effects):
        stream.grace_due_ts = 0
    if not stream.grace_due_ts and queue.unacked_count and stream.history.start > stream.grace_end_offset:
        stream.grace_end_offset, stream.grace_due_ts = stream.history.start, effects.now + GRACE_MS
        queue.is_timed = True


def _release_dropped_runs(queue: Queue, last_id: int, effects: EffectBuffer) -> bool:
    """Returns whether no reader has a reference up to this delivery id any more."""
    gone_max = len(queue.gone) + RELEASED_RUNS_MAX
    for key, reader in sorted(queue.consumers.by_key.items()):
        before = len(queue.gone)
        for number, chunk in reader.chunks.items():
            if chunk[0][0] > last_id or len(queue.gone) >= gone_max:
                break
            if (
                chunk[-1][1][LOG_INDEX] != NO_ENTRY
                and (kept := _strip_entry_references(queue, chunk, last_id)) != chunk
            ):
                reader.chunks[number], reader.dirty_chunks[number] = kept, None
        if len(queue.gone) > before:
            queue.consumers.dirty[key] = None
            effects.recall([key], needs_reply=False, is_all=True)
        if len(queue.gone) >= gone_max:
            return False
    return True


def _strip_entry_references(queue: Queue, chunk: list[HeldRun], last_id: int) -> list[HeldRun]:
    kept: list[HeldRun] = []
    for at, (first_id, run) in enumerate(chunk):
        if first_id > last_id:
            return kept + chunk[at:]
        count = min(run[COUNT], last_id + 1 - first_id)
        if run[LOG_INDEX] != NO_ENTRY:
            queue.gone += (first_part(run, count),)
        start = kept.pop()[0] if kept and kept[-1][0] + kept[-1][1][COUNT] == first_id else first_id
        kept.append((start, (NO_ENTRY, 0, 0, first_id + count - start, 0, 0, PLAIN_TRAITS)))
        if count < run[COUNT]:
            return [*kept, (first_id + count, last_part(run, count)), *chunk[at + 1 :]]
    return kept


def reference_count(queue: Queue) -> int:
    """Of all readers of a stream."""
    return queue.unacked_count - sum(map(_released_count, queue.consumers.by_key.values()))


def _released_count(reader: Consumer) -> int:
    count = 0
    for chunk in reader.chunks.values():
        for _, run in chunk:
            if run[LOG_INDEX] != NO_ENTRY:
                return count
            count += run[COUNT]
    return count
