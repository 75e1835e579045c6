"""Rows of the meta table about the cluster: its bootstrap record, the node's id, and the marks of the peers' stores."""

from collections.abc import Mapping

from cluster.membership.bootstrap import BootstrapRecord
from node.storage.environment import Environment

_BOOTSTRAP_KEY = b"founding"
_NODE_KEY = b"node_id"
_MARKS_KEY = b"marks"


class ClusterRecords:
    """Writes are synchronous and durable on return. They are rare: at start, at stop, and periodically on a thread."""

    def __init__(self, environment: Environment) -> None:
        """Raises DamagedStore."""
        self._meta = environment.meta
        self.bootstrap_record: BootstrapRecord | None = None
        self.node = int(self._meta.get(_NODE_KEY) or 0)  # 0 in a store that an older release has formed
        stored = self._meta.get(_BOOTSTRAP_KEY)
        if stored is not None:
            cluster, *stores = stored.split("\n")
            self.bootstrap_record = BootstrapRecord(cluster, tuple(stores))
        elif environment.groups():
            # Written by a release without bootstrap records. So are all members' stores, and all derive this record.
            self.bootstrap_record = BootstrapRecord(self._meta.require(b"cluster"), ())

    def set_bootstrap_record(self, record: BootstrapRecord, node: int) -> None:
        self._meta.put({_BOOTSTRAP_KEY: "\n".join((record.cluster, *record.stores)), _NODE_KEY: str(node)})
        self.bootstrap_record, self.node = record, node

    def marks(self) -> dict[int, int]:
        """The last high-water mark seen of each peer's store, by node id. Raises DamagedStore."""
        stored = (self._meta.get(_MARKS_KEY) or "").split()
        return {int(node): int(mark) for node, _, mark in (each.partition(":") for each in stored)}

    def set_marks(self, marks: Mapping[int, int]) -> None:
        """Persist the high-water marks of the peers' stores."""
        self._meta.put({_MARKS_KEY: " ".join(f"{node}:{mark}" for node, mark in marks.items())})
