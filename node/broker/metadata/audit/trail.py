"""`metadata.audit`: the newest audit records, until their stream has them.

A record is made by the `apply` that makes its change, so neither exists without the other. Each user has an allowance
of records for each kind of change in a window of time. Further changes are counted in a summary.
"""

# ruff: noqa: ARG002 - every handler takes `meta` and the fields of its command, in order

import json
from collections import OrderedDict
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from cluster.replication.state_machine import Meta
from node.broker.metadata.audit.commands import Actor, Detail, read_actor, read_detail
from node.broker.metadata.audit.facts import Fact, facts_of, is_temporary
from node.broker.metadata.changes import NO_COUNT, ChangeKind
from node.broker.metadata.records import UID_INDEX_SHIFT
from node.broker.metadata.rows import RowChange, RowKind
from node.broker.metadata.state.context import Handlers, MetadataContext, MetadataPart
from node.broker.metadata.state.topology import Topology
from node.broker.version import Behaviour

LASTING, ROUTINE = STREAMS = (0, 1)
"""What clients do all day has a stream of its own, so that it cannot push out the other records."""
WINDOW_MS: Final = 600_000
TEMPORARY_MAX: Final = 100
DECLARED_MAX: Final = 500
OTHERS_MAX: Final = 10_000
"""The allowances: for temporary things; for declarations and purges of durable ones; for all other changes."""
TALLIES_MAX: Final = 1_000
"""With so many in a window, further users share those of `OTHER_USERS`."""
OTHER_USERS: Final = "(other users)"
OUTBOX_BYTES_MAX: Final = 8 << 20
"""Of each stream. While so much waits for it, its changes are only counted."""

Record = dict[str, Any]
"""As `/api/audit` shows it, without the fields that are empty."""
_NO_DETAIL: Final = Detail()


class Outboxed(NamedTuple):
    """A record in JSON, and when it came into its outbox."""

    stream: int
    at_ms: int
    text: str


class Tally(NamedTuple):
    """The changes of one kind that one user has made in a window.

    Args:
        recorded: how many have a record.
        summary_id: a uid from when the first had none; 0: all have one. The other fields are about those without.
    """

    user: str
    kind: str
    action: str
    is_temporary: bool
    window: int
    recorded: int = 0
    summary_id: int = 0
    at_ms: int = 0
    until_ms: int = 0
    total: int = 0
    messages: int = 0
    vhost: str = ""
    name: str = ""
    address: str = ""

    @property
    def summary(self) -> Record:
        fields = {"id": self.summary_id, "count": self.total, **self._asdict()}
        hidden = ("window", "recorded", "summary_id", "total")
        return {
            name: value for name, value in fields.items() if name not in hidden and (value or name == "at_ms")
        }


class Audited(NamedTuple):
    """An effect at the node that has submitted a command: a record for its log, and its request in words."""

    record: Record
    text: str = ""


class AuditTrail(MetadataPart):
    """Attributes:
    actor: of the next command; None: it is not audited.
    effects: the machine takes them after each command.
    outboxes: for each stream its records, by rising id. Do not change them.
    outbox_bytes: their sizes.
    """

    ROW_KINDS = (RowKind.AUDIT_RECORD, RowKind.AUDIT_TALLY)

    def __init__(self, context: MetadataContext, topology: Topology) -> None:
        self._context = context
        self._topology = topology
        self.actor: Actor | None = None
        self._detail = _NO_DETAIL
        self.effects: list[Audited] = []
        self.outboxes: list[OrderedDict[int, Outboxed]] = [OrderedDict() for _ in STREAMS]
        self.outbox_bytes = [0 for _ in STREAMS]
        self._tallies: dict[tuple[str, str, str, bool], tuple[int, Tally]] = {}  # with the uids of their rows

    def summaries(self) -> list[Record]:
        """Those that are still counting."""
        return [tally.summary for _, tally in self._tallies.values() if tally.summary_id]

    def has_summary_due(self, now_ms: int) -> bool:
        """Whether `drop_archived` would turn a summary into a record."""
        return self._is_window_over(now_ms) and any(tally.summary_id for _, tally in self._tallies.values())

    # -- for the machine

    def handlers(self) -> Handlers:
        return {
            ChangeKind.ACTOR: self._apply_actor,
            ChangeKind.DETAIL: self._apply_detail,
            ChangeKind.DROP_ARCHIVED: self._apply_drop_archived,
        }

    def _apply_actor(self, meta: Meta, joined: str) -> None:
        if self._context.version >= Behaviour.RELEASE_1_0:
            self.actor = read_actor(joined)

    def _apply_detail(self, meta: Meta, joined: str, messages: int) -> None:
        self._detail = read_detail(joined, messages)

    def _apply_drop_archived(self, meta: Meta, stream: int, last_id: int) -> None:
        outbox = self.outboxes[stream] if stream in STREAMS else {}
        while outbox and (uid := next(iter(outbox))) <= last_id:
            self.outbox_bytes[stream] -= len(outbox.pop(uid).text)
            self._context.rows.drop(RowKind.AUDIT_RECORD, uid)
        self.effects += self._end_window(meta)

    def end_command(self, meta: Meta, command: int, changed: Sequence[RowChange]) -> None:
        """Record what a command that is no prefix has changed."""
        actor, detail = self.actor, self._detail
        self.forget_prefixes()
        if actor is None:
            return
        facts = facts_of(command, changed, self._topology) if changed else []
        text = "" if facts else detail.text
        if detail.kind and not facts:
            queue = self._topology.queue(detail.vhost, detail.name) if detail.kind == "queue" else None
            facts = [Fact(*detail[:4], uid=queue.uid if queue else 0, is_temporary=is_temporary(queue))]
        if facts:
            self.effects += self._end_window(meta)
            for fact in facts:
                own = detail if fact is facts[0] else Detail(cause=detail.cause)
                if record := self._add(meta, actor, fact, own._replace(text=text)):
                    self.effects.append(Audited(record, own.text))

    def forget_prefixes(self) -> None:
        """They are in no row, so they must not outlast their entry."""
        self.actor, self._detail = None, _NO_DETAIL

    def record_loss(self, meta: Meta, changed: Sequence[RowChange]) -> None:
        """Record what has ended with a node."""
        if self._context.version >= Behaviour.RELEASE_1_0:
            self.actor, self._detail = Actor(), Detail(cause="the node of its connection has ended")
            self.end_command(meta, 0, changed)
            self.effects.clear()

    def _add(self, meta: Meta, actor: Actor, fact: Fact, detail: Detail) -> Record | None:
        """Returns the record, or the summary if this change begins one."""
        key = (actor.user, fact.kind, fact.action, fact.is_temporary)
        if key not in self._tallies and len(self._tallies) >= TALLIES_MAX:
            key = (OTHER_USERS, *key[1:])
        uid, tally = self._tallies.get(key) or (
            self._context.new_uid(meta),
            Tally(*key, meta.ts // WINDOW_MS),
        )
        window_uid = next(iter(self._tallies.values()))[0] if self._tallies else uid
        stream = ROUTINE if fact.is_temporary or _is_made_since(fact, window_uid) else LASTING
        if self._has_allowance(tally, fact) and self.outbox_bytes[stream] < OUTBOX_BYTES_MAX:
            self._put_tally(uid, tally._replace(recorded=tally.recorded + 1))
            return self._append(meta, stream, {"at_ms": meta.ts, **stored_fields(fact, actor, detail)})
        is_first = not tally.summary_id
        if is_first:
            tally = tally._replace(summary_id=self._context.new_uid(meta), at_ms=meta.ts)
        tally = tally._replace(
            until_ms=meta.ts,
            total=tally.total + fact.total,
            messages=min(tally.messages + detail.messages % NO_COUNT, NO_COUNT),
            vhost=fact.vhost,
            name=fact.name,
            address=actor.address,
        )
        self._put_tally(uid, tally)
        return tally.summary if is_first else None

    def _has_allowance(self, tally: Tally, fact: Fact) -> bool:
        """What was declared without a record goes without one. So a loop leaves the allowance for older things."""
        if fact.is_temporary:
            return tally.recorded < TEMPORARY_MAX
        if fact.uid and fact.action in ("created", "purged"):
            return tally.recorded < DECLARED_MAX
        declared = self._tallies.get((tally.user, fact.kind, "created", False))
        is_of_loop = declared is not None and _is_made_since(fact, declared[1].summary_id)
        return tally.recorded < OTHERS_MAX and not is_of_loop

    def _is_window_over(self, now_ms: int) -> bool:
        """It lasts while an outbox is full: its summaries would add to that."""
        is_past = bool(self._tallies) and next(iter(self._tallies.values()))[1].window < now_ms // WINDOW_MS
        return is_past and max(self.outbox_bytes) < OUTBOX_BYTES_MAX

    def _end_window(self, meta: Meta) -> list[Audited]:
        if not self._is_window_over(meta.ts):
            return []
        summaries = []
        for uid, tally in self._tallies.values():
            self._context.rows.drop(RowKind.AUDIT_TALLY, uid)
            if tally.summary_id:
                summaries.append(
                    self._append(meta, ROUTINE if tally.is_temporary else LASTING, tally.summary)
                )
        self._tallies.clear()
        return list(map(Audited, summaries))

    def _append(self, meta: Meta, stream: int, fields: Record) -> Record:
        record = fields | {"id": self._context.new_uid(meta)}
        self._put_record(record["id"], Outboxed(stream, meta.ts, _ENCODE(record)))
        return record

    def _put_record(self, uid: int, row: Outboxed) -> None:
        self.outboxes[row.stream][uid] = row
        self.outbox_bytes[row.stream] += len(row.text)
        self._context.rows.put(RowKind.AUDIT_RECORD, uid, row)

    def _put_tally(self, uid: int, tally: Tally) -> None:
        self._tallies[tally[:4]] = (uid, tally)
        self._context.rows.put(RowKind.AUDIT_TALLY, uid, tally)

    def restore_row(self, kind: RowKind, uid: int, fields: list[Any]) -> None:
        if kind is RowKind.AUDIT_RECORD:
            self._put_record(uid, Outboxed(*fields))
        else:
            self._put_tally(uid, Tally(*fields))

    def clear(self) -> None:
        self._tallies.clear()
        for stream in STREAMS:
            self.outboxes[stream].clear()
            self.outbox_bytes[stream] = 0


_ENCODE: Final = json.JSONEncoder(separators=(",", ":"), sort_keys=True).encode


def _is_made_since(fact: Fact, uid: int) -> bool:
    """Whether its queue, exchange or binding stems from the entry of this uid, or from a later one."""
    return 0 < uid >> UID_INDEX_SHIFT <= fact.uid >> UID_INDEX_SHIFT


def stored_fields(fact: Fact, actor: Actor, detail: Detail) -> Record:
    messages = None if detail.messages == NO_COUNT else detail.messages
    texts = {
        "kind": fact.kind,
        "action": fact.action,
        "vhost": fact.vhost,
        "name": fact.name,
        **actor._asdict(),
        "cause": fact.cause or detail.cause,
        "text": detail.text,
        "is_temporary": fact.is_temporary,
        "names": fact.names,
        "count": fact.total if fact.total > 1 else 0,
    }
    values = {"messages": messages, "before": fact.before, "after": fact.after}
    return {name: text for name, text in texts.items() if text} | {
        name: value for name, value in values.items() if value is not None
    }
