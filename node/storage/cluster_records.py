"""What a store knows about its cluster, and about the stores of the other nodes."""

from collections.abc import Mapping

from cluster.membership.bootstrap import BootstrapRecord
from node.storage.environment import Environment

_FOUNDING = b"founding"
_MARKS = b"marks"


class ClusterRecords:
    """Writes are durable on return. They are few: at the start, at the end, and now and then on a thread."""

    def __init__(self, environment: Environment) -> None:
        """Read the founding. Raises DamagedStore."""
        self._meta = environment.meta
        self.bootstrap_record: BootstrapRecord | None = None
        noted = self._meta.get(_FOUNDING)
        if noted is not None:
            cluster, *stores = noted.split("\n")
            self.bootstrap_record = BootstrapRecord(cluster, tuple(stores))
        elif environment.groups():
            # This store is of a version that did not note the founding. All members then have such stores, and find the
            # same here.
            self.bootstrap_record = BootstrapRecord(self._meta.need(b"cluster"), ())

    def set_bootstrap_record(self, founding: BootstrapRecord) -> None:
        """This store belongs to the cluster from now on."""
        self._meta.put({_FOUNDING: "\n".join((founding.cluster, *founding.stores))})
        self.bootstrap_record = founding

    def marks(self) -> dict[int, int]:
        """The highest mark of each other node's store that this node remembers. Raises DamagedStore."""
        noted = (self._meta.get(_MARKS) or "").split()
        return {int(node): int(mark) for node, _, mark in (each.partition(":") for each in noted)}

    def remember(self, marks: Mapping[int, int]) -> None:
        """Remember the marks of the other nodes' stores."""
        self._meta.put({_MARKS: " ".join(f"{node}:{mark}" for node, mark in marks.items())})
