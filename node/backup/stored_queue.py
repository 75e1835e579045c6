"""One queue of a backup, in the form in which a search reads the replica of a running node."""

from pathlib import Path

from cluster.types import METADATA_GROUP, Entry
from node.backup.entry_lookup import EntryLookup
from node.backup.errors import BackupError
from node.backup.machines import load_group
from node.backup.manifest import Manifest
from node.backup.parts import PartReader
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import QueueRecord
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state.refcounts import EntryRefCounts


def find_queue(reader: PartReader, manifest: Manifest, *, vhost: str, name: str) -> QueueRecord:
    """Reads only the metadata. Raises BackupError."""
    metadata = MetadataMachine(0)
    load_group(metadata, reader, manifest, METADATA_GROUP)
    record = metadata.topology.queue(vhost, name)
    if record is None:
        other = next((each.vhost for each in metadata.topology.queues() if each.name == name), None)
        hint = "choose another backup with --backup" if other is None else f"there is one in vhost {other!r}"
        raise BackupError(f"backup {manifest.id} has no queue {name!r} in vhost {vhost!r}: {hint}")
    if record.exclusive:
        raise BackupError(f"queue {name!r} was exclusive, so no backup has its messages")
    return record


class StoredQueue:
    """The shard of a queue at the cut, as a `ReplicaView`. It reads only the parts whose entries are asked for.

    During a cutover, the shard that the record names has the whole queue, sealed or not.
    """

    def __init__(
        self, reader: PartReader, manifest: Manifest, record: QueueRecord, scratch: Path | None
    ) -> None:
        """See `EntryLookup` for `scratch`. Raises BackupError."""
        machine = QueueMachine(0)
        load_group(machine, reader, manifest, record.group)
        self.queues = {record.group: machine}
        self._time_ms = manifest.time_ms
        queue = machine.stored_queues().get(record.uid)
        wanted = EntryRefCounts([] if queue is None else [queue])
        wanted.count_all()
        self._entries = EntryLookup(reader, manifest.groups[record.group], wanted, scratch)

    def entry(self, _group: int, index: int, /) -> Entry:
        return self._entries.entry(index)

    def log_time(self, _group: int, /) -> int:
        """Ages are those at the time of the backup."""
        return self._time_ms

    async def await_disk_read(self) -> None:
        """`entry` never leaves a read pending."""

    def close(self) -> None:
        self._entries.close()
