"""Changes that a node is about to make in a shard (`Behaviour.RELEASE_1_2`).

A shard's log cannot hold the audit record, which follows in the metadata. If the node ends in between, its intent
becomes the record. Invariant: an intent lasts no longer than the request of its node, or than that node's epoch.
"""

from typing import NamedTuple

from node.broker.metadata.rows import RowKind
from node.broker.metadata.state.context import MetadataContext


class Intent(NamedTuple):
    """`number` is the node's own. `actor` and `detail` are the texts of these prefixes, joined."""

    node: int
    number: int
    actor: str
    detail: str


class Intents:
    def __init__(self, context: MetadataContext) -> None:
        self._context = context
        self._rows: dict[tuple[int, int], tuple[int, Intent]] = {}  # by node and number, each with its uid

    def numbers_of(self, node: int) -> list[int]:
        return sorted([number for each, number in self._rows if each == node])

    def put(self, uid: int, intent: Intent) -> None:
        self.take(intent.node, intent.number)
        self._rows[intent.node, intent.number] = (uid, intent)
        self._context.rows.put(RowKind.AUDIT_INTENT, uid, intent)

    def take(self, node: int, number: int) -> Intent | None:
        if (row := self._rows.pop((node, number), None)) is None:
            return None
        self._context.rows.drop(RowKind.AUDIT_INTENT, row[0])
        return row[1]
