"""The state of the topology and its elementary changes: each keeps all indexes and the saved rows in step.

Nothing is judged here, and nobody is told: that is machine.py's part. Restoring goes through the same
changes as applying, so that a restored state cannot differ in shape from one that grew.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from node.broker.argument_tables import decode_table
from node.broker.errors import UnknownCommand
from node.broker.metadata.graph import QueueNode
from node.broker.metadata.policies.lookup import PolicyLookup
from node.broker.metadata.policies.state import PoliciesState
from node.broker.metadata.records import ExchangeRecord, Owner, QueueRecord
from node.broker.metadata.rows import FORMAT_VERSION, HeaderRow, OnlineRow, RowKind, decode_rows
from node.broker.queue_arguments import settings_of


class MetadataState(PoliciesState):
    """What the commands change. Every `_put` and `_drop` expects what machine.py has checked."""

    def _restore(self, rows: Iterable[tuple[bytes, bytes]]) -> bool:
        """Forget everything and become what the rows describe; False, and empty, if there are none."""
        decoded = decode_rows(rows)
        version = self._version
        PoliciesState.__init__(self)
        self._version = version  # caches outside must not take the old for the new
        self._version.increment()
        for table, uid, fields in decoded:
            self._restore_row(table, uid, fields)
        self._rows.settle()
        return bool(decoded)

    def _restore_row(self, table: RowKind, uid: int, fields: list[Any]) -> None:
        match table:
            case RowKind.HEADER:
                if fields[0] > FORMAT_VERSION:
                    raise UnknownCommand(f"metadata rows of version {fields[0]}")
                self._last_uid = fields[1]
                self._rows.put(table, uid, HeaderRow(*fields))
            case RowKind.EXCHANGE:
                vhost, name, kind, durable, auto_delete, internal, raw = fields
                host, table_ = self._vhosts[vhost], decode_table(raw)
                governed = PolicyLookup(host.rules, "exchange", name)
                host.add_exchange(
                    ExchangeRecord(uid, vhost, name, kind, durable, auto_delete, internal, table_, governed)
                )
            case RowKind.QUEUE:
                vhost, name, group, durable, auto_delete, arguments, exclusive, node, session = fields
                owner = Owner(node, session) if exclusive else None
                governed = PolicyLookup(self._vhosts[vhost].rules, settings_of(arguments).type, name)
                self._put_queue(
                    QueueRecord(uid, vhost, name, group, durable, auto_delete, arguments, owner, governed)
                )
            case RowKind.BINDING:
                vhost, source, to_exchange, destination, key, arguments = fields
                host = self._vhosts[vhost]
                target = (host.exchanges if to_exchange else host.queues)[destination]
                host.bind(uid, host.exchanges[source], target, key, arguments)
            case RowKind.ONLINE:
                node = self._queues[fields[0]]
                self._put_online(node, replace(node.record, online=fields[1], changed=uid))
            case RowKind.POLICY | RowKind.PARAMETER:
                self._restore_setting(table, uid, fields)
            case _:
                self._restore_account(table, uid, fields)

    def _put_queue(self, record: QueueRecord) -> QueueNode:
        node = self._vhosts[record.vhost].add_queue(record)
        self._queues[record.uid] = node
        self._by_group.setdefault(record.group, {})[record.uid] = None
        if record.owner is not None:
            sessions = self._owned.setdefault(record.owner.node, {})
            sessions.setdefault(record.owner.session, {})[record.uid] = node
        return node

    def _put_online(self, node: QueueNode, record: QueueRecord) -> None:
        """Somebody has changed arguments of a queue while it runs."""
        self._drop_online(node.record)
        self._rows.put(RowKind.ONLINE, record.changed, OnlineRow(record.uid, record.online))
        self._vhosts[record.vhost].change_queue(node, record)

    def _drop_online(self, record: QueueRecord) -> None:
        if record.changed:
            self._rows.drop(RowKind.ONLINE, record.changed)

    def _drop_queue(self, node: QueueNode) -> None:
        record = node.record
        self._drop_online(record)
        self._vhosts[record.vhost].remove_queue(node)
        del self._queues[record.uid]
        uids = self._by_group[record.group]
        del uids[record.uid]
        if not uids:
            del self._by_group[record.group]
        if record.owner is not None:
            sessions = self._owned[record.owner.node]
            del sessions[record.owner.session][record.uid]
            if not sessions[record.owner.session]:
                del sessions[record.owner.session]
            if not sessions:
                del self._owned[record.owner.node]
