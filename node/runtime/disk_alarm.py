"""The disk alarm, and what a node does while a disk is nearly full: it deletes at once what nobody needs any more.

Usually new messages push out the old ones: they let a group save its state, and they fill the journal. While publishers
wait, no new messages come. So without this, a queue that was emptied would never give its space back.
"""

from collections.abc import Iterable

from cluster.replication.group import Group
from node.storage.environment import Environment
from node.storage.quarantine import quarantined
from node.storage.writer import Writer


def disk_alarm(environment: Environment, free_bytes_min: int) -> str | None:
    """Measure the space of a store. Returns what is wrong, in words; None if there is enough."""
    free, space = environment.free_bytes(), environment.space
    wanted = max(free_bytes_min, space.low_bytes)
    if free >= wanted:
        return None
    text = f"{free >> 20} MiB are free for {environment.path}, less than {wanted >> 20} MiB"
    if space.stalled:
        text += "; writes of this node wait for space"
    elif space.is_full:
        text += "; this node does not catch up until queues are emptied or its disk has space"
    return text + "".join(f"; {place} takes space, too" for place in quarantined(environment.path))


def reclaim_disk_space(groups: Iterable[Group], environment: Environment, writer: Writer) -> None:
    """Take the next step. Call this about once a second while any node is low on disk.

    A full node may wait for a snapshot of this one, without the messages that are gone.
    """
    for group in groups:
        group.compact_soon()
    if not environment.space.stalled:  # else each call would use up a segment that a purge may need
        writer.flush_soon()
