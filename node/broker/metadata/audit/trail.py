"""`metadata.audit`: makes the audit records, and decides whose room each takes.

A record is made by the `apply` that makes its change, so neither exists without the other. Each user has an allowance
of records for each kind of harmless change in a window of time. Further ones are counted in a summary.
"""

# ruff: noqa: ARG002 - every handler takes `meta` and the fields of its command, in order

import json
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final, NamedTuple

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.metadata.audit.commands import (
    ADMINISTRATOR,
    CACHED_ACTORS_MAX,
    Actor,
    Detail,
    join_texts,
    read_actor,
    read_detail,
)
from node.broker.metadata.audit.facts import KINDS_WITH_MAKER, Fact, creation_fact, facts_of, is_temporary
from node.broker.metadata.audit.makers import Makers, MakerUidRange
from node.broker.metadata.audit.outboxes import AuditOutboxes, UnarchivedRecord
from node.broker.metadata.audit.sections import (
    BROKER_OWNER,
    LEGACY_SHARED_STREAMS,
    OTHER_USERS,
    Owner,
    Section,
    Tier,
    UserClass,
)
from node.broker.metadata.changes import NO_COUNT, ChangeKind
from node.broker.metadata.graph import Binding
from node.broker.metadata.records import UID_INDEX_SHIFT
from node.broker.metadata.rows import RowChange, RowKind
from node.broker.metadata.state.accounts import Accounts
from node.broker.metadata.state.context import Handlers, MetadataContext, MetadataPart
from node.broker.metadata.state.topology import Topology
from node.broker.version import Behaviour

WINDOW_MS: Final = 600_000
TEMPORARY_RECORDS_MAX: Final = 100
DECLARATION_RECORDS_MAX: Final = 500
OTHER_RECORDS_MAX: Final = 10_000
"""The allowances: for temporary things; for declarations of durable ones; for all other changes that have one."""
TALLIES_MAX: Final = 1_000
"""With so many of a class in a window, further users share those of `OTHER_USERS`."""
BUSY_USER_RECORDS_MIN: Final = 10
"""A user who has so many records of one kind in a window may open a reserved section."""
TOPOLOGY_KINDS: Final = ("queue", "exchange", "binding")
IN_DOUBT_CAUSE: Final = "outcome unknown: its node ended or was cut off before the answer"

LEGACY_USER_CLASS: Final = 0
"""In place of a class, for what release 1.0 records: all users share two streams."""
LEGACY_LASTING_STREAM, LEGACY_ROUTINE_STREAM = LEGACY_SHARED_STREAMS
LEGACY_OUTBOX_BYTES_MAX: Final = 8 << 20
"""While so much waits for such a stream, its changes are only counted."""

Record = dict[str, Any]
"""As `/api/audit` shows it, without the fields that are empty."""
_NO_DETAIL: Final = Detail()
_DECLARING_COMMANDS: Final = frozenset(
    (
        *(
            ChangeKind.DECLARE_QUEUE,
            ChangeKind.DECLARE_EXCHANGE,
            ChangeKind.BIND_QUEUE,
            ChangeKind.BIND_EXCHANGE,
        ),
        *(ChangeKind.SUBSCRIBE, ChangeKind.DECLARE_SHARE),
    )
)
"""If one of these commands changes a single audited row, that is a new one of the `KINDS_WITH_MAKER`."""
_RECORDS_VERSION_MIN: Final = Behaviour.RELEASE_1_0
_SECTIONS_SINCE: Final = Behaviour.RELEASE_1_1
_cached_owner: Final = lru_cache(CACHED_ACTORS_MAX)(Owner)


class Intent(NamedTuple):
    """`number` is the node's own. `actor` and `detail` are the texts of these prefixes, joined."""

    node: int
    number: int
    actor: str
    detail: str


class Intents:
    """Changes that a node is about to make in a shard (`Behaviour.RELEASE_1_2`).

    A shard's log cannot hold the audit record, which follows in the metadata. If the node ends in between, its intent
    becomes the record. Invariant: an intent lasts no longer than the request of its node, or than that node's epoch.
    """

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


@dataclass(slots=True)
class Tally:
    """The changes of one kind that one user has made in a window.

    Args:
        uid: of its row.
        recorded: how many have a record.
        summary_id: a uid from when the first had none; 0: all have one. The next fields are about those without.
        is_by_broker: the broker has made them, to things of that user.
    """

    uid: int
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
    user_class: int = LEGACY_USER_CLASS
    is_by_broker: bool = False

    @property
    def key(self) -> tuple[object, ...]:
        return (self.user, self.kind, self.action, self.is_temporary, self.user_class, self.is_by_broker)

    @property
    def fields(self) -> tuple[Any, ...]:
        return tuple([getattr(self, name) for name in self.__match_args__[1:]])

    @property
    def summary(self) -> Record:
        fields = {
            "id": self.summary_id,
            "count": self.total,
            **dict(zip(self.__match_args__[1:], self.fields, strict=True)),
        }
        hidden = {"window", "recorded", "summary_id", "total", "user_class", "is_by_broker"}
        hidden |= {"user"} if self.is_by_broker else set()
        return {
            name: value for name, value in fields.items() if name not in hidden and (value or name == "at_ms")
        }


class AuditLogEffect(NamedTuple):
    """An effect at the node that has submitted a command: a record for its log, and its request in words."""

    record: Record
    text: str = ""


class _RecordTarget(NamedTuple):
    """Where the record of a fact goes. `is_limited`: beyond an allowance, the fact is only counted."""

    owner: Owner
    tier: Tier = Tier.ROUTINE
    is_limited: bool = True


class AuditTrail(MetadataPart):
    """Attributes:
    actor: of the next command; None: it is not audited.
    effects: the machine takes them after each command.
    """

    ROW_KINDS = (
        *(RowKind.AUDIT_SECTION, RowKind.AUDIT_RECORD, RowKind.AUDIT_MAKER),
        *(RowKind.AUDIT_MIXED_TALLY, RowKind.AUDIT_TALLY, RowKind.AUDIT_INTENT),
    )

    def __init__(self, context: MetadataContext, topology: Topology, accounts: Accounts) -> None:
        self._context = context
        self._topology = topology
        self._accounts = accounts
        self.actor: Actor | None = None
        self._detail = _NO_DETAIL
        self.effects: list[AuditLogEffect] = []
        self.outboxes = AuditOutboxes(context)
        self._makers = Makers(context)
        self.intents = Intents(context)
        self._tallies: dict[tuple[object, ...], Tally] = {}
        self._oldest_tally: Tally | None = None
        self._tally_counts: Counter[int] = Counter()  # by class

    def summaries(self) -> list[Record]:
        """Those that are still counting."""
        return [tally.summary for tally in self._tallies.values() if tally.summary_id]

    def maker_of(self, uid: int) -> str | None:
        """The user who has made a queue, an exchange or a binding. None: it is older than release 1.1."""
        return self._makers.user_of(uid)

    def has_summary_due(self, now_ms: int) -> bool:
        """Whether `drop_archived` would turn a summary into a record."""
        return self._is_window_over(now_ms) and any(tally.summary_id for tally in self._tallies.values())

    # -- for the machine

    def handlers(self) -> Handlers:
        return {
            ChangeKind.ACTOR: self._apply_actor,
            ChangeKind.DETAIL: self._apply_detail,
            ChangeKind.DROP_ARCHIVED: self._apply_drop_archived,
            ChangeKind.NOTE_DISPLACED: self._apply_note_displaced,
            ChangeKind.DROP_SECTIONS: self._apply_drop_sections,
            ChangeKind.NOTE_INTENT: self._apply_note_intent,
            ChangeKind.END_INTENT: self._apply_end_intent,
        }

    def _apply_actor(self, meta: ApplyContext, joined: str) -> None:
        if self._context.version >= _RECORDS_VERSION_MIN:
            self.actor = read_actor(joined)

    def _apply_detail(self, meta: ApplyContext, joined: str, messages: int) -> None:
        self._detail = read_detail(joined, messages)

    def _apply_drop_archived(self, meta: ApplyContext, stream: int, last_id: int) -> Steps[None]:
        yield from self.outboxes.drop_archived(meta, stream, last_id)
        self._end_window(meta)

    def _apply_note_displaced(self, meta: ApplyContext, stream: int, until_ms: int) -> None:
        self.outboxes.note_displaced(stream, until_ms)

    def _apply_drop_sections(self, meta: ApplyContext, before_ms: int) -> None:
        self.outboxes.drop_unused_sections(before_ms)

    def _apply_note_intent(self, meta: ApplyContext, number: int) -> None:
        if self.actor is not None:
            texts = (join_texts(self.actor), join_texts(self._detail[:-1]))
            self.intents.put(self._context.new_uid(meta), Intent(meta.origin, number, *texts))
        self.clear_actor_and_detail()

    def _apply_end_intent(self, meta: ApplyContext, number: int, is_in_doubt: bool) -> None:
        """`end_command` then records an intent in doubt, as if it had come with its own prefixes."""
        intent = self.intents.take(meta.origin, number)
        if intent is not None and is_in_doubt:
            self.actor = read_actor(intent.actor)
            self._detail = read_detail(intent.detail, NO_COUNT)._replace(cause=IN_DOUBT_CAUSE)

    def end_command(self, meta: ApplyContext, command: int, changed: Sequence[RowChange]) -> Steps[None]:
        """Record what a command that is no prefix has changed."""
        actor, detail = self.actor, self._detail
        self.clear_actor_and_detail()
        if actor is None:
            return
        if len(changed) == 1 and command in _DECLARING_COMMANDS and self._context.version >= _SECTIONS_SINCE:
            self._add_creation(meta, actor, detail, changed[0])
            return
        facts = (yield from facts_of(command, changed, self._topology)) if changed else []
        text = "" if facts else detail.text
        if detail.kind and not facts:
            queue = self._topology.queue(detail.vhost, detail.name) if detail.kind == "queue" else None
            facts = [Fact(*detail[:4], uid=queue.uid if queue else 0, is_temporary=is_temporary(queue))]
        if not facts:
            return
        self._end_window(meta)
        details = [detail, *[Detail(cause=detail.cause)] * (len(facts) - 1)]
        if self._context.version >= _SECTIONS_SINCE:
            links = (
                [row for row in changed if row.kind is RowKind.LINK] if command == ChangeKind.END_LINK else []
            )
            owner = self._owner_of(links[0].old.creator if links else actor.user, actor.tag)
            filings = yield from self._file(owner, facts, details)
            yield from self._makers.follow(meta, owner, changed)
        else:
            filings = [_RecordTarget(Owner(LEGACY_USER_CLASS, actor.user))] * len(facts)
        for fact, own, filing in zip(facts, details, filings, strict=True):
            if record := self._record_or_tally(meta, actor, fact, own._replace(text=text), filing):
                self.effects.append(AuditLogEffect(record, own.text))
            yield

    def _add_creation(self, meta: ApplyContext, actor: Actor, detail: Detail, row: RowChange) -> None:
        """The same for the most frequent change. One that is only counted needs no fact."""
        kind, _, new = row
        self._end_window(meta)
        owner = self._owner_of(actor.user, actor.tag)
        self._makers.add(meta, owner, new.uid)
        tally = self._tally_for(meta, actor, owner, (KINDS_WITH_MAKER[kind], "created", is_temporary(new)))
        if tally.summary_id:
            named = new.destination.record if isinstance(new, Binding) else new
            tally.total, tally.vhost, tally.name = tally.total + 1, named.vhost, named.name
            self._extend_summary(meta, actor, detail, tally)
            return
        stored = detail._replace(text="") if detail.text else detail
        if record := self._record_or_tally(meta, actor, creation_fact(row), stored, _RecordTarget(owner)):
            self.effects.append(AuditLogEffect(record, detail.text))

    def clear_actor_and_detail(self) -> None:
        """They are in no row, so they must not outlast their entry."""
        self.actor, self._detail = None, _NO_DETAIL

    def record_node_loss(self, meta: ApplyContext, changed: Sequence[RowChange]) -> Steps[None]:
        """Record what has ended with a node, and what it may have done in a shard."""
        for number in self.intents.numbers_of(meta.origin):
            self._apply_end_intent(meta, number, is_in_doubt=True)
            yield from self.end_command(meta, ChangeKind.END_INTENT, ())
        if self._context.version >= _RECORDS_VERSION_MIN:
            self.actor, self._detail = Actor(), Detail(cause="the node of its connection has ended")
            yield from self.end_command(meta, 0, changed)
            self.effects.clear()

    def _owner_of(self, user: str, tag: str) -> Owner:
        stored = self._accounts.user(user)
        if not user or tag == ADMINISTRATOR or (stored is not None and ADMINISTRATOR in stored.tags):
            return _cached_owner(UserClass.ADMINISTRATOR, user)
        return _cached_owner(UserClass.EXTERNAL if stored is None else UserClass.STORED, user)

    def _file(self, owner: Owner, facts: list[Fact], details: list[Detail]) -> Steps[list[_RecordTarget]]:
        """What the broker deletes takes the room of its maker, or any user could flood the broker's sections."""
        makers = []
        for fact in facts:
            has_maker = fact.uid and fact.action != "created"
            makers.append((yield from self._makers.of(fact.uids or [fact.uid])) if has_maker else set())
        has_one_maker = len(set().union(*makers)) == 1
        filings = []
        for fact, detail, made_by in zip(facts, details, makers, strict=True):
            is_own = all(each is not None and each.user == owner.user for each in made_by)
            if owner != BROKER_OWNER:
                filings.append(_destination_of(owner, fact, detail, is_own=is_own))
                continue
            maker = next(iter(made_by)) if len(made_by) == 1 else None
            filing = _destination_of(maker or BROKER_OWNER, fact, detail, is_own=True)
            filings.append(filing._replace(is_limited=filing.is_limited and (has_one_maker or not made_by)))
        return filings

    def _record_or_tally(
        self, meta: ApplyContext, actor: Actor, fact: Fact, detail: Detail, filing: _RecordTarget
    ) -> Record | None:
        """Returns the record, or the summary if this change begins one."""
        tally = self._tally_for(meta, actor, filing.owner, (fact.kind, fact.action, fact.is_temporary))
        if tally.user_class == LEGACY_USER_CLASS:
            window_uid = (self._oldest_tally or tally).uid
            stream = (
                LEGACY_ROUTINE_STREAM
                if fact.is_temporary or _is_made_since(fact, window_uid)
                else LEGACY_LASTING_STREAM
            )
            if (
                self._has_allowance(tally, fact)
                and self.outboxes.sizes.get(stream, 0) < LEGACY_OUTBOX_BYTES_MAX
            ):
                self._count_record(tally)
                return self._append(meta, stream, {"at_ms": meta.ts, **stored_fields(fact, actor, detail)})
        elif not filing.is_limited or self._has_allowance(tally, fact):
            is_busy = tally.recorded >= BUSY_USER_RECORDS_MIN and tally.user != OTHER_USERS
            self._count_record(tally)
            stream = self.outboxes.stream_for(meta, filing.owner, filing.tier, is_busy=is_busy)
            return self._append(meta, stream, {"at_ms": meta.ts, **stored_fields(fact, actor, detail)})
        is_first = not tally.summary_id
        if is_first:
            tally.summary_id, tally.at_ms = self._context.new_uid(meta), meta.ts
        tally.total, tally.vhost, tally.name = tally.total + fact.total, fact.vhost, fact.name
        self._extend_summary(meta, actor, detail, tally)
        return tally.summary if is_first else None

    def _count_record(self, tally: Tally) -> None:
        tally.recorded += 1
        self._context.rows.put(_row_kind(tally), tally.uid, tally)

    def _extend_summary(self, meta: ApplyContext, actor: Actor, detail: Detail, tally: Tally) -> None:
        tally.until_ms, tally.address = meta.ts, actor.address
        if detail.messages != NO_COUNT:
            tally.messages = min(tally.messages + detail.messages, NO_COUNT)
        self._context.rows.put(_row_kind(tally), tally.uid, tally)

    def _tally_for(
        self, meta: ApplyContext, actor: Actor, owner: Owner, change: tuple[str, str, bool]
    ) -> Tally:
        """`change`: its kind, its action, and whether the thing is temporary."""
        (user_class, user), (kind, action, is_minor) = owner, change
        is_by_broker = user != actor.user
        tally = self._tallies.get((user, kind, action, is_minor, user_class, is_by_broker))
        if tally is None and self._tally_counts[user_class] >= TALLIES_MAX:
            user = OTHER_USERS
            tally = self._tallies.get((user, kind, action, is_minor, user_class, is_by_broker))
        if tally is None:
            uid, window = self._context.new_uid(meta), meta.ts // WINDOW_MS
            tally = Tally(uid, user, *change, window, user_class=user_class, is_by_broker=is_by_broker)
            self._add_tally(tally)
        return tally

    def _has_allowance(self, tally: Tally, fact: Fact) -> bool:
        """What was declared without a record goes without one. So a loop leaves the allowance for older things."""
        if fact.is_temporary:
            return tally.recorded < TEMPORARY_RECORDS_MAX
        if fact.uid and fact.action in ("created", "purged"):
            return tally.recorded < DECLARATION_RECORDS_MAX
        declared = self._tallies.get((tally.user, fact.kind, "created", False, tally.user_class, False))
        is_of_loop = declared is not None and _is_made_since(fact, declared.summary_id)
        return tally.recorded < OTHER_RECORDS_MAX and not is_of_loop

    def _is_window_over(self, now_ms: int) -> bool:
        """It lasts while a mixed outbox is full: its summaries would add to that."""
        is_past = self._oldest_tally is not None and self._oldest_tally.window < now_ms // WINDOW_MS
        return is_past and all(
            self.outboxes.sizes.get(each, 0) < LEGACY_OUTBOX_BYTES_MAX for each in LEGACY_SHARED_STREAMS
        )

    def _end_window(self, meta: ApplyContext) -> None:
        if not self._is_window_over(meta.ts):
            return
        for tally in self._tallies.values():
            self._context.rows.drop(_row_kind(tally), tally.uid)
            if tally.summary_id:
                self.effects.append(
                    AuditLogEffect(self._append(meta, self._summary_stream(meta, tally), tally.summary))
                )
        self._tallies.clear()
        self._tally_counts.clear()
        self._oldest_tally = None

    def _summary_stream(self, meta: ApplyContext, tally: Tally) -> int:
        if tally.user_class == LEGACY_USER_CLASS:
            return LEGACY_ROUTINE_STREAM if tally.is_temporary else LEGACY_LASTING_STREAM
        tier = Tier.ROUTINE if tally.is_temporary else Tier.LASTING
        return self.outboxes.stream_for(meta, Owner(tally.user_class, tally.user), tier, is_busy=False)

    def _append(self, meta: ApplyContext, stream: int, fields: Record) -> Record:
        record = fields | {"id": self._context.new_uid(meta)}
        self.outboxes.append(record["id"], UnarchivedRecord(stream, meta.ts, _ENCODE(record)))
        return record

    def _add_tally(self, tally: Tally) -> None:
        self._tally_counts[tally.user_class] += 1
        self._tallies[tally.key] = tally
        self._oldest_tally = self._oldest_tally or tally
        self._context.rows.put(_row_kind(tally), tally.uid, tally)

    def restore_row(self, kind: RowKind, uid: int, fields: list[Any]) -> None:
        if kind is RowKind.AUDIT_SECTION:
            self.outboxes.put_section(uid, Section(*fields))
        elif kind is RowKind.AUDIT_RECORD:
            self.outboxes.put_record(uid, UnarchivedRecord(*fields))
        elif kind is RowKind.AUDIT_INTENT:
            self.intents.put(uid, Intent(*fields))
        elif kind is RowKind.AUDIT_MAKER:
            first, last, left, user_class, user = fields
            self._makers.restore(MakerUidRange(uid, first, last, left, _cached_owner(user_class, user)))
        else:
            self._add_tally(Tally(uid, *fields))


_ENCODE: Final = json.JSONEncoder(separators=(",", ":"), sort_keys=True).encode


def _destination_of(owner: Owner, fact: Fact, detail: Detail, *, is_own: bool) -> _RecordTarget:
    """Only a creation, a change of settings, and the end of the owner's own exchange or binding have an allowance.

    Any queue may have held messages: the count of a deletion has only those that were ready, and may be unknown.
    """
    has_messages = detail.messages % NO_COUNT > 0
    if not is_own and (fact.action == "deleted" or has_messages):
        return _RecordTarget(owner, Tier.FOREIGN, is_limited=False)
    if fact.action == "deleted" and fact.kind in TOPOLOGY_KINDS:
        is_counted = fact.kind != "queue" or detail.messages != NO_COUNT
        is_routine = not has_messages and (is_counted or fact.is_temporary)
        return _RecordTarget(
            owner, Tier.ROUTINE if is_routine else Tier.LASTING, is_limited=fact.kind != "queue"
        )
    is_declared = fact.action == "created" and fact.kind in TOPOLOGY_KINDS
    tier = Tier.ROUTINE if is_declared or (fact.is_temporary and not has_messages) else Tier.LASTING
    return _RecordTarget(owner, tier, is_limited=fact.action in ("created", "changed"))


def _row_kind(tally: Tally) -> RowKind:
    return RowKind.AUDIT_MIXED_TALLY if tally.user_class == LEGACY_USER_CLASS else RowKind.AUDIT_TALLY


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
        "node": actor.node,
        "user": actor.user,
        "address": actor.address,
        "protocol": actor.protocol,
        "connection": actor.connection,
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
