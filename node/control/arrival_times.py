"""Tells when waiting messages came into their queues, for statistics."""

from typing import Final

from cluster.interfaces import DamagedRow, LogStore, ReadPending
from cluster.multiraft.directory import GroupDirectory
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import NO_MOVE
from node.broker.queues import commands
from node.broker.queues.commands.publishing import KIND_ENQUEUE_COPIED, arrival_ms
from node.broker.queues.moves.places import Place

CACHED_QUEUES_MAX: Final = 16_384


class ArrivalTimes:
    """A message that has moved with its queue is older than its entry, and only the entry's data has its time."""

    def __init__(self, directory: GroupDirectory, store: LogStore, metadata: MetadataMachine) -> None:
        self._group_directory = directory
        self._store = store
        self._metadata = metadata
        # By uid: the command read last, and its time.
        self._cached_times: dict[int, tuple[tuple[int, ...], int]] = {}
        # By uid: its group and its last move, and a time of that log after which no entry has copies of its messages.
        self._move_copy_end_by_uid: dict[int, tuple[tuple[int, int], int]] = {}

    def of(self, group: int, uid: int, place: Place) -> int:
        """0: it is unreadable here, on its way from the disk, or in a transient group."""
        index, command_offset, record = place
        ts = self._group_directory.entry_time(group, index)
        if not ts or (move := self._metadata.moves.last(uid)) is NO_MOVE:
            return ts
        stay, until_ts = self._move_copy_end_by_uid.get(uid, (None, 0))
        if stay == (group, move.id) and ts > until_ts:
            return ts
        command = (group, index, command_offset, ts)
        if uid not in self._cached_times or self._cached_times[uid][0] != command:
            try:
                found = commands.find(self._store.entry_nowait(group, index).data, command_offset, record, 1)
            except KeyError, DamagedRow, ReadPending:
                return 0
            if len(self._cached_times) >= CACHED_QUEUES_MAX:
                self._cached_times.clear()
                self._move_copy_end_by_uid.clear()
            self._cached_times[uid] = (
                command,
                arrival_ms(found.data, found.command_offset, ts) if found.data else 0,
            )
            if found.data and found.data[found.command_offset] != KIND_ENQUEUE_COPIED:
                self._move_copy_end_by_uid[uid] = (group, move.id), ts
        return self._cached_times[uid][1]
