"""Reads the log entries that a backup needs, and skips the consumed ones that share their parts."""

from collections.abc import Iterator

from cluster.types import Entry
from node.backup.errors import Damaged
from node.backup.manifest import Group
from node.backup.parts import PartReader


def live_entries(reader: PartReader, group: Group) -> Iterator[Entry]:
    """The live entries of a group that were not lost, ascending. Raises Damaged if one is missing."""
    stored, lost = reader.entries(group.entries), set(group.lost)
    for index in reader.indexes(group.live):
        if index not in lost:
            entry = next((each for each in stored if each.index >= index), None)
            if entry is None or entry.index != index:
                raise Damaged(f"no file has the log entry {index}, which {group.live[0].name} lists")
            yield entry
