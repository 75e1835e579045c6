"""The broker's repairs in a recovery (cluster/recovery/), in which the groups go back by different amounts."""

from cluster.replication.origin import BATCH_HEADER
from cluster.types import METADATA_GROUP
from node.broker.argument_tables import decode_table, encode_table
from node.broker.metadata import changes
from node.broker.queue_arguments import QUEUE_ARGUMENTS, Change
from node.broker.queues import commands
from node.broker.queues.commands.framing import CommandKind, frames

_REPEATABLE = (
    CommandKind.CREATE_QUEUE,
    CommandKind.ENQUEUE,
    CommandKind.ENQUEUE_WITH,
    CommandKind.ENQUEUE_COLUMNS,
    CommandKind.ENQUEUE_NAMED,
    CommandKind.STORE_RETAINED,
)
_CONDITIONS = (CommandKind.PREPARE, CommandKind.UNLESS_REFUSED)


def repairs(group: int) -> bytes:
    """See `cluster.recovery.participant.RepairCommands`.

    The metadata must not give out a uid again. And a shard that went back uses the numbers of its dead letters again,
    which their targets would drop as duplicates.
    """
    return b"".join(changes.skip_uids() if group == METADATA_GROUP else commands.drop_all_sources())


def repeatable_commands(group: int, batch: bytes) -> bytes:
    """Those of a batch that mean the same although an entry before it is lost: they only add queues and messages.

    Whether the condition of a transaction has held is not known any more, so nothing behind one counts.
    """
    kept = []
    for kind, start, _, end in frames(batch, BATCH_HEADER.size) if group != METADATA_GROUP else ():
        if kind in _CONDITIONS:
            break
        if kind in _REPEATABLE:
            kept.append(batch[start:end])
    return b"".join(kept)


def adopt_queue_command(uid: int, group: int, arguments: bytes) -> changes.Parts:
    """Enter a queue whose declaration is lost. It loses its limits and times to live, so its messages wait."""
    limits = {name for name, argument in QUEUE_ARGUMENTS.items() if argument.change is Change.LIVE}
    kept = {name: value for name, value in decode_table(arguments).items() if name not in limits}
    return changes.adopt_queue(uid, group, encode_table(kept))
