"""`metadata.uid_gaps`: the uids that lost entries of the metadata may have given out.

When a recovery restarts the metadata from a log that lacks its newest entries, shards may still have queues that these
entries declared. So the allocator skips a range of uids, and a queue with a uid in such a gap is no orphan: it is
adopted into a vhost of its own, since its name and its vhost are not known. Adoption takes the uid out of its gap.
"""

from typing import Any

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.metadata.changes import ChangeKind
from node.broker.metadata.records import RECOVERED_VHOST
from node.broker.metadata.rows import RowKind
from node.broker.metadata.state.accounts import Accounts
from node.broker.metadata.state.context import Handlers, MetadataContext, MetadataPart
from node.broker.metadata.state.topology import Topology
from node.broker.metadata.state.vhosts import Vhosts

GAP_SIZE = 1 << 48
"""The uids of four billion entries."""


class UidGaps(MetadataPart):
    ROW_KINDS = (RowKind.UID_GAP,)

    def __init__(
        self, context: MetadataContext, vhosts: Vhosts, topology: Topology, accounts: Accounts
    ) -> None:
        self._context = context
        self._vhosts = vhosts
        self._topology = topology
        self._accounts = accounts
        self._gaps: dict[int, int] = {}  # first uid -> last uid

    def __contains__(self, uid: int) -> bool:
        return self._gap_of(uid) is not None

    def is_before_loss(self, uid: int) -> bool:
        """Whether entries may have been lost since this uid was given out."""
        return any(uid < first for first in self._gaps)

    def _gap_of(self, uid: int) -> int | None:
        return next((first for first, last in self._gaps.items() if first <= uid <= last), None)

    # -- for the machine

    def handlers(self) -> Handlers:
        return {ChangeKind.SKIP_UIDS: self.apply_skip, ChangeKind.ADOPT_QUEUE: self.apply_adopt_queue}

    def apply_skip(self, meta: ApplyContext) -> None:
        first = self._context.rows.last_uid + 1
        self._context.rows.last_uid += GAP_SIZE
        self._put(first, self._context.new_uid(meta) - 1)

    def apply_adopt_queue(self, meta: ApplyContext, uid: int, group: int, arguments: bytes) -> Steps[None]:
        first = self._gap_of(uid)
        if first is None:
            return
        rows, last = self._context.rows, self._gaps.pop(first)
        rows.drop(RowKind.UID_GAP, first)
        self._put(first, uid - 1)
        self._put(uid + 1, last)
        if RECOVERED_VHOST not in self._context.vhosts:
            self._add_recovered_vhost(meta)
        host, name = self._context.vhosts[RECOVERED_VHOST], f"queue-{uid}"
        while name in host.queues:
            name += "+"
        version = self._context.version
        self._topology.add_queue(uid, host, name, group, True, False, arguments, None, version=version)
        self._context.new_uid(meta)  # a new revision, so that the shard takes these arguments
        yield from rows.sort()

    def _add_recovered_vhost(self, meta: ApplyContext) -> None:
        self._vhosts.apply_add(meta, RECOVERED_VHOST)
        for name in sorted([user.name for user in self._accounts.users() if "administrator" in user.tags]):
            self._accounts.apply_set_permissions(meta, name, RECOVERED_VHOST, ".*", ".*", ".*")

    def restore_row(self, _kind: RowKind, uid: int, fields: list[Any]) -> None:
        self._put(uid, *fields)

    def _put(self, first: int, last: int) -> None:
        if first <= last:
            self._gaps[first] = last
            self._context.rows.put(RowKind.UID_GAP, first, (last,))
