"""The commands that copy a queue from the machine of a `Driver` into another shard, in one round."""

from itertools import groupby

from node.broker.queues.commands import Parts, hollow
from node.broker.queues.commands.framing import U64, CommandKind, frame
from node.broker.queues.moves import commands as moving
from node.broker.queues.moves import copy_commands, rows
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.queues.driver import Driver, enqueue_with


def copy_of(source: Driver, uid: int, move: int) -> list[Parts]:
    """Begin, the messages of each entry, the rows, and the import. The tokens count from 1."""
    exported = {
        key: rows.encode_unpacked(key, value) for key, value in source.machine.export_rows(uid).items()
    }
    exported |= source.machine.stored_queues()[uid].kind.all_rows(uid)
    runs = sorted(run for row in exported.items() if rows.has_runs(row[0]) for run in rows.runs_of(*row))
    made = [copy_commands.begin_copy(1, uid, 1, move)]
    for index, of_entry in groupby(runs, lambda run: run[0]):
        meta, data = source.log[index - 1]
        copies = hollow.copy_commands(data, [run[1:4] for run in of_entry], meta.ts, generation=0, index=0)
        placed = [((index, *span[:2]), parts) for span, parts in copies]
        made.append(copy_commands.copy_messages(1, uid, len(made), (source.index, 1), placed))
    made.append(copy_commands.copy_rows(1, uid, len(made), exported.items()))
    return [*made, moving.import_copy(1, uid, move, len(made))]


def small_copy(uid: int) -> list[Parts]:
    """The four commands for a queue with one run."""
    source = Driver()
    source.queue(uid)
    source.run(
        enqueue_with([uid], 2, 2 * pack_record("", "q", BasicProperties(), b""), dedup_ids=(b"a", b"b"))
    )
    return copy_of(source, uid, 1)


def seal_queue(request_id: int, uid: int, move: int, target: int) -> Parts:
    """What a leader of release 1.0 sends for an empty queue."""
    return frame(CommandKind.SEAL_QUEUE, moving.MOVE_HEAD.pack(request_id, uid, move) + U64.pack(target))
