"""The state machine of the metadata group: everything but the messages.

Every node applies group 0, so every node can route. A command has its reply once the node that submitted it has applied
it. A handler raises a client's mistake as an AMQP error, which becomes the value of the reply.

A new cluster starts with the vhost `/` and the user guest (password guest, all permissions).
"""

from collections.abc import Callable, Container, Hashable, Iterable, Iterator, Mapping
from itertools import islice
from types import GeneratorType
from typing import Any, Self

from cluster.replication.state_machine import ApplyContext, LiveEntries, Row
from cluster.replication.steps import Steps, finish
from node.broker.effects import Reply
from node.broker.errors import UnknownCommand
from node.broker.metadata.accounts.passwords import GUEST_HASH, GUEST_SALT
from node.broker.metadata.audit.commands import PREFIX_COMMAND_KINDS
from node.broker.metadata.changes import ChangeKind, are_valid, decode_commands
from node.broker.metadata.conditions import Condition, ConditionFailed
from node.broker.metadata.effects import QueueEndReason, RowsChanged, UserChanged, VhostDeleted
from node.broker.metadata.parts import MetadataParts
from node.broker.metadata.records import UID_INDEX_SHIFT, Owner, Scope
from node.broker.metadata.rows import FORMAT_VERSION, HeaderRow, RowChange, RowKind, decode_row
from node.broker.metadata.stepping import STEP_ITEMS, slices_of
from node.broker.version import NEWEST
from node.errors import AmqpError

AMQP_METHOD_IDS: dict[int, tuple[int, int]] = {
    ChangeKind.COUNT_CONNECTION: (10, 40),
    ChangeKind.DECLARE_EXCHANGE: (40, 10),
    ChangeKind.DELETE_EXCHANGE: (40, 20),
    ChangeKind.BIND_EXCHANGE: (40, 30),
    ChangeKind.UNBIND_EXCHANGE: (40, 40),
    ChangeKind.DECLARE_QUEUE: (50, 10),
    ChangeKind.BIND_QUEUE: (50, 20),
    ChangeKind.DELETE_QUEUE: (50, 40),
    ChangeKind.UNBIND_QUEUE: (50, 50),
}
"""The class id and method id that an error names, for commands that stem from an AMQP method."""
_BIND_KINDS = (ChangeKind.BIND_QUEUE, ChangeKind.BIND_EXCHANGE)
"""These may create the first binding of the event exchange, which is itself an event."""
_KINDS_WITHOUT_INVALIDATION = (
    ChangeKind.COUNT_CONNECTION,
    ChangeKind.PLAN_MOVE,
    ChangeKind.CANCEL_PLAN,
    ChangeKind.BEGIN_MOVE,
    ChangeKind.SWITCH_MOVE,
    ChangeKind.END_MOVE,
    ChangeKind.SETTLE_MOVE,
    ChangeKind.JOIN_SUBSCRIBERS,
    ChangeKind.SAVE_LINK,
    ChangeKind.NOTE_INTENT,
    ChangeKind.END_INTENT,
)
"""Their replies promise no client that other nodes know of them."""


class MetadataMachine(MetadataParts):
    """One node's replica of the metadata. Dispatches commands to its parts, and handles those that span several.

    Args:
        local_node: whose sessions get replies. It has no influence on the state.

    Attributes:
        dependencies: by request id, the entry that all nodes must know before a reply goes to its client
            (node/control/held_answers.py, which removes them). Not replicated.
    """

    version: int = NEWEST
    is_save_due = is_counting = is_retaining = False  # only commands change the state
    relayed: Container[int] = ()  # every node has a replica

    def __init__(self, local_node: int) -> None:
        super().__init__()
        self._local_node = local_node
        self.is_used_locally = False
        """Whether a local session routes by this replica. Not replicated."""
        self.dependencies: dict[int, int] = {}
        self._changed_index: int | None = None  # of the last entry with a change; None: any before the next
        self._handlers: dict[int, Callable[..., Any]] = {
            kind: handler for part in self._parts for kind, handler in part.handlers().items()
        } | {
            ChangeKind.CLOSE_SESSION: self._close_session,
            ChangeKind.DELETE_VHOST: self._delete_vhost,
            ChangeKind.DELETE_USER: self._delete_user,
        }
        self._create_defaults()

    @property
    def routes_version(self) -> int:
        """Rises whenever a route, an exchange or an access check may have a different result, with one exception.

        A new queue or exchange need not raise it, so a miss must not be cached. Otherwise every declaration would
        invalidate the route caches of all publishers on the node.
        """
        return self._context.routes_version.value

    @property
    def queues_version(self) -> int:
        """Rises whenever a queue may have got other settings or another shard, or has begun to move."""
        return self._context.routes_version.value - self._context.routes_version.topology_change_count

    @property
    def revision(self) -> int:
        """The highest uid so far. It rises with every change of a queue's effective arguments, whatever caused it."""
        return self._context.rows.last_uid

    @property
    def change_count(self) -> Hashable:
        """Differs from each earlier result once anything has changed by which nodes act."""
        return self._context.restores, self._context.rows.change_count

    def is_shard_uncertain(self, uid: int) -> bool:
        """Whether a recovery has broken into a queue's cutover. Its record may then name a shard with an old twin."""
        return uid in self.moves.active and self.uid_gaps.is_before_loss(self.moves.active[uid].id)

    def index_of(self, uid: int) -> int:
        """An entry from which on the entity with this uid exists. No uid is lower than its entry's index says."""
        index = uid >> UID_INDEX_SHIFT
        return index if self._changed_index is None else min(index, self._changed_index)

    @property
    def parameters_version(self) -> Hashable:
        return self._version_of(RowKind.PARAMETER, RowKind.LINK)

    @property
    def declarations_version(self) -> Hashable:
        return self._version_of(RowKind.PARAMETER, RowKind.POLICY, RowKind.QUEUE, RowKind.EXCHANGE)

    @property
    def accounts_version(self) -> Hashable:
        return self._version_of(RowKind.USER, RowKind.PERMISSION, RowKind.TOPIC_PERMISSION)

    def _version_of(self, *kinds: RowKind) -> Hashable:
        """Differs from each earlier result once a row of these kinds has changed."""
        counts = self._context.rows.change_counts
        return self._context.restores, sum([counts[kind] for kind in kinds])

    # -- cluster.replication.state_machine.StateMachine

    def blank(self) -> MetadataMachine:
        return MetadataMachine(self._local_node)

    def understands(self, data: bytes, offset: int) -> bool:
        return are_valid(data, offset)

    def apply(self, meta: ApplyContext, data: bytes, offset: int) -> list[Any]:
        return finish(self.apply_in_steps(meta, data, offset))

    def apply_in_steps(self, meta: ApplyContext, data: bytes, offset: int) -> Steps[list[Any]]:
        """Run the commands in `data[offset:]`. Raises UnknownCommand before any of them has run."""
        context, audit, is_local = self._context, self.audit, meta.origin == self._local_node
        context.version, context.effects = self.version, []
        if self._changed_index is None:
            self._changed_index = meta.index - 1
        commands = iter(decode_commands(data, offset))
        for kind, fields in commands:
            if kind == ChangeKind.CONDITION:
                self._skip_unless_met(meta, fields, commands)
                continue
            request_id, fields[0] = fields[0], meta
            if kind in PREFIX_COMMAND_KINDS:
                self._handlers[kind](*fields)
                continue
            change_count, context.existing_entity_uid = context.rows.change_count, 0
            if audit.actor or (is_local and (kind in _BIND_KINDS or self.topology.has_event_bindings)):
                context.rows.change_log = []
            try:
                value = self._handlers[kind](*fields)
                if type(value) is GeneratorType:
                    value = yield from value
            except AmqpError as error:
                error.class_id, error.method_id = AMQP_METHOD_IDS.get(kind, (0, 0))
                value = error.with_traceback(None)
            if has_changed := context.rows.change_count != change_count:
                self._changed_index = meta.index
            changed = self._take_row_changes(meta, request_id, is_told=is_local)
            yield from audit.end_command(meta, kind, changed)
            if len(changed) > STEP_ITEMS:
                yield from _free_in_steps(changed)
            if audit.effects:
                context.effects += audit.effects if is_local else ()
                audit.effects.clear()
            if request_id and is_local:
                context.effects.append(Reply(request_id, value))
                is_idle_close = not has_changed and kind == ChangeKind.CLOSE_SESSION
                if not (kind in _KINDS_WITHOUT_INVALIDATION or is_idle_close or isinstance(value, AmqpError)):
                    # What changes nothing may repeat a change that is not answered yet.
                    found = context.existing_entity_uid
                    self.dependencies[request_id] = self.index_of(found) if found else self._changed_index
            yield
        audit.clear_actor_and_detail()
        return self._take_effects()

    def _skip_unless_met(
        self, meta: ApplyContext, fields: list[Any], commands: Iterator[tuple[int, list[Any]]]
    ) -> None:
        """If a condition fails, take the commands that it guards out of `commands`, and answer them."""
        condition, count = Condition.decode(fields)
        failure = condition.failure(self, meta.ts) if condition else ConditionFailed("no such kind of object")
        if failure is None:
            return
        self.audit.clear_actor_and_detail()
        for _, (request_id, *_) in islice(commands, count):
            if request_id and meta.origin == self._local_node:
                self._context.effects.append(Reply(request_id, failure))

    def origin_gone(self, meta: ApplyContext) -> list[Any]:
        return finish(self.origin_gone_in_steps(meta))

    def origin_gone_in_steps(self, meta: ApplyContext) -> Steps[list[Any]]:
        """End all sessions of `meta.origin`."""
        self._context.version = self.version
        self._context.rows.change_log = []
        change_count = self._context.rows.change_count
        yield from self.topology.drop_exclusive_queues(meta.origin)
        for part in self._parts:
            part.drop_node(meta.origin)
        if self._context.rows.change_count != change_count:
            self._changed_index = meta.index
        changed = self._take_row_changes(meta, 0, is_told=True, is_everywhere=True)
        yield from self.audit.record_node_loss(meta, changed)
        yield from _free_in_steps(changed)
        return self._take_effects()

    def rolled_back(self, now: int) -> None:
        """Only shards act on its uids. A restore sets them back too, and a recovery skips uids (uid_gaps.py)."""

    def fell_out_of_step(self, meta: ApplyContext) -> None:
        """Shards may have queues whose declarations are lost."""
        self.uid_gaps.apply_skip(meta)

    def skip_outage(self, _since_ts: int, _now: int) -> Steps[None]:
        """Only shards have timers that wait for clients."""
        yield from ()

    def serves(self) -> bool:
        """Clients of all nodes wait for each step of a cutover, and so for any node that learns of it late."""
        return self.is_used_locally or bool(self.moves.plans or self.moves.active)

    def live(self) -> Mapping[int, int]:
        """No entry's data is needed once it is applied."""
        return {}

    def live_snapshot(self, after: int = 0) -> LiveEntries:  # noqa: ARG002 - it has none
        return LiveEntries()

    def count_more(self) -> None:
        """It refers to no entry."""

    def take_dead(self) -> list[int]:
        return []

    def checkpoint(self, *, full: bool) -> list[Row]:
        """All rows, or those changed since the last incremental checkpoint."""
        return self._context.rows.all() if full else self._context.rows.take_changes()

    def all_rows_by_step(self) -> Iterator[list[Row]]:
        return self._context.rows.all_by_step()

    def take_early_rows(self) -> list[Row]:
        return self._context.rows.take_some_changes()

    def checksums(self, start: int, size: int) -> tuple[dict[int, int], int]:
        return self._context.rows.checksums(start, size)

    def restore(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        finish(self.restore_in_steps(rows))

    def restore_in_steps(self, rows: Iterable[tuple[bytes, bytes]]) -> Steps[None]:
        """Replace the state by what the rows describe. No rows stand for the state of a new cluster."""
        self._adopt_parts(MetadataParts())  # first, because the old state and the rows may not fit together
        self._changed_index = None
        left: list[tuple[bytes, bytes]] = []
        for some in slices_of(rows):
            left += some
            yield
        if not left:
            self._create_defaults()
            return
        restorers = {kind: part.restore_row for part in self._parts for kind in part.ROW_KINDS}
        restorers[RowKind.HEADER] = self._restore_header
        left.sort(reverse=True)  # each row is taken after those that it needs
        while left:
            kind, uid, fields = decode_row(*left.pop())
            restorers[kind](kind, uid, fields)
            if kind == RowKind.POLICY or not len(left) % STEP_ITEMS:  # a policy analyses its pattern
                yield
        yield from self.colocation.finish_restore()
        yield from self._context.rows.mark_restored()

    def adopt(self, loaded: Self) -> None:
        """Take the state of a blank machine that was restored, and is of no use afterwards."""
        self._adopt_parts(loaded)
        self._changed_index = None

    def _restore_header(self, kind: RowKind, uid: int, fields: list[Any]) -> None:  # noqa: ARG002 - as `restore_row`
        header = HeaderRow(*fields)
        if header.format_version > FORMAT_VERSION:
            raise UnknownCommand(f"metadata rows of version {header.format_version}")
        self._context.rows.last_uid = header.last_uid

    def _create_defaults(self) -> None:
        start = ApplyContext(0, 0, 0)
        self.vhosts.apply_add(start, "/")
        self.accounts.apply_add_user(start, "guest", GUEST_SALT, GUEST_HASH, "administrator")
        self.accounts.apply_set_permissions(start, "guest", "/", ".*", ".*", ".*")
        self._context.effects = []

    def _take_row_changes(
        self, meta: ApplyContext, request_id: int, *, is_told: bool, is_everywhere: bool = False
    ) -> list[RowChange]:
        """With `is_told`, they are also an effect, if anything wants their events."""
        rows = self._context.rows
        changes, rows.change_log = rows.change_log, None
        if changes and is_told and self.topology.has_event_bindings:
            self._context.effects.append(RowsChanged(changes.copy(), request_id, meta.ts, is_everywhere))
        return changes or []

    def _take_effects(self) -> list[Any]:
        effects, self._context.effects = self._context.effects, []
        return effects

    # -- commands that span several parts; the order of the drops is the order of their events

    def _close_session(self, meta: ApplyContext, session: int) -> Steps[None]:
        yield from self.topology.drop_exclusive_queues(meta.origin, session)
        self.limits.drop_connection(Owner(meta.origin, session))

    def _delete_vhost(self, _meta: ApplyContext, name: str) -> Steps[None]:
        host = self._context.require_vhost(name)
        uids = [node.record.uid for node in host.queues.values()]
        yield from self.topology.drop_queues(uids, QueueEndReason.VHOST_DELETED)
        yield from self.tombstones.drop_all_in(name)
        self.policies.drop_all_in(name)
        self.parameters.drop_all_in(name)
        yield from host.clear()
        self.accounts.drop_permissions_in(name)
        self.limits.drop_limits(Scope.VHOST, name)
        self.vhosts.drop_vhost(host)
        self._context.effects.append(VhostDeleted(name))

    def _delete_user(self, _meta: ApplyContext, name: str) -> None:
        record = self.accounts.require_user(name)
        self.accounts.drop_permissions_of(name)
        self.limits.drop_limits(Scope.USER, name)
        self.accounts.drop_user(record)
        self._context.effects.append(UserChanged(name, deleted=True))


def _free_in_steps(changed: list[RowChange]) -> Steps[None]:
    """These are the last references to all that was deleted, and to free that takes time too."""
    while changed:
        del changed[-STEP_ITEMS:]
        yield
