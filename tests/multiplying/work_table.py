"""A row for each command of the state machines: how to make one, and where its work or memory grows with the state."""

from collections.abc import Callable, Mapping
from contextlib import nullcontext
from enum import Enum
from typing import Any, NamedTuple

from node.broker.argument_tables import decode_table, encode_table
from node.broker.metadata import changes
from node.broker.metadata.audit import commands as audit
from node.broker.metadata.changes import ChangeKind
from node.broker.metadata.conditions import Condition, Kind, Subject
from node.broker.metadata.mqtt import changes as mqtt_changes
from node.broker.metadata.records import (
    LinkAction,
    LinkProgress,
    LinkRecord,
    MoveReason,
    Scope,
    VhostMetadata,
)
from node.broker.queues import commands
from node.broker.queues.clock import note_retirement
from node.broker.queues.commands import (
    ALL_IDS,
    CommandKind,
    MessageAction,
    MessageRange,
    Parts,
    QueueConfig,
    TimeColumns,
    internal,
    links,
)
from node.broker.queues.commands.consuming import await_acks
from node.broker.queues.commands.eviction import evict_letters, take_eviction_turn
from node.broker.queues.commands.forgetting import RememberedState, forget
from node.broker.queues.commands.internal import query_pending_supply
from node.broker.queues.commands.provenance import NO_PROVENANCE
from node.broker.queues.commands.publishing import PublishingIds, enqueue_copied
from node.broker.queues.commands.transactions import Delivery, prepare, unless_refused
from node.broker.queues.commands.waiting_letters import (
    drop_unroutable,
    release,
    retried,
    set_aside,
)
from node.broker.queues.legacy.empty_moves import export_queue
from node.broker.queues.moves import commands as moves
from node.broker.queues.moves.copy_commands import drop_copy
from node.broker.queues.moves.locating import locate_held
from node.broker.queues.mqtt import commands as mqtt
from node.broker.queues.mqtt.retained import Date
from node.broker.queues.replay import commands as replay
from node.broker.queues.state.books import Exit
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.waiting_letters import Obstacle
from node.broker.queues.streams import commands as streams
from node.broker.queues.streams.commands import Seek, Whence
from node.broker.queues.streams.merging import next_window
from node.message.ids import MessageIds
from tests.broker.old_commands import get_one, list_sessions
from tests.broker.queues.copying import seal_queue, small_copy
from tests.broker.queues.driver import config, enqueue, enqueue_with, packed
from tests.broker.queues.timelines import one_timeline
from tests.multiplying import work_scenes as scenes
from tests.multiplying.work_scenes import (
    CREATOR,
    DEVICE,
    DEVICE_QUEUE,
    FIRST,
    HOUR_MS,
    LINK,
    MANY,
    MOVING,
    NEW,
    OTHER,
    SOURCE,
    VHOST,
    Q,
    Replica,
    Shard,
    attach,
    records,
)


class Growth(float, Enum):
    """Lines of Python that one turn may take for each further item."""

    NONE = 0
    BLOCKS = 0.5
    """It handles blocks of 256 runs, and unpacks only a few. No backlog may cost a command more."""
    SCAN = 15
    """It looks at each item."""
    EACH = 250
    """It ends or moves each item."""
    LOAD = 800
    """It builds each item from its rows."""


NONE, BLOCKS, SCAN, EACH, LOAD = Growth


class Row(NamedTuple):
    """`act` returns a command, or takes the turn by itself. `bounds` are by the name or the unit of a scene.

    `memory` says what limits it, if the command makes a backlog take more than packed runs do.
    """

    kind: CommandKind | ChangeKind | None
    act: Callable[[Any], Parts | None]
    bounds: Mapping[str, Growth] = {}
    variant: str = ""
    memory: str = ""

    @property
    def name(self) -> str:
        return f"{self.kind.name if self.kind else ''} {self.variant}".strip()

    def bound(self, scene: scenes.Scene) -> Growth:
        return self.bounds.get(scene.name, self.bounds.get(scene.unit, EVERY_COMMAND.get(scene.name, NONE)))


EVERY_COMMAND = {"with timeouts": SCAN}
"""An entry that changes a queue looks for the next deadline of its consumers."""


def _change(**arguments: Any) -> Callable[[Shard], Parts]:
    """As a policy does it: the other arguments stay. None removes one."""

    def act(shard: Shard) -> Parts:
        encoded, revision = shard.machine.arguments_of(Q) or (b"", 0)
        table = {
            **decode_table(encoded),
            **{name.replace("_", "-"): value for name, value in arguments.items()},
        }
        kept = {name: value for name, value in table.items() if value is not None}
        return commands.change_queue(1, Q, revision + 1, encode_table(kept))

    return act


def _message_op(action: MessageAction, value: int) -> Callable[[Shard], Parts]:
    def act(shard: Shard) -> Parts:
        entry = shard.log[-3]
        return commands.message_op(
            1, Q, action, value, [MessageRange(entry.index, 0, 0, 5, entry.ts + HOUR_MS)]
        )

    return act


def _merge(shard: Shard) -> Parts:
    stream = shard.machine.stream(Q)
    window = next_window(stream)[0] if stream is not None else []
    if not window:
        return streams.skip_merge(Q, 0, 1)
    start, stop = window[0].start, window[-1].end
    return streams.merge(Q, start, stop, window[-1].log_index, [packed(stop - start)])


def _wait(shard: Shard) -> Parts:
    shard.ts += 2 * HOUR_MS
    return commands.tick()


def _save(shard: Shard) -> None:
    meter, shard.meter = shard.meter, nullcontext
    shard.run(enqueue([Q], 1), commands.settle(FIRST, [(1, 1)]))
    shard.meter = meter
    shard.save()


K = CommandKind
TRACE_FLAG = commands.TraceFlag(1, 0, 0, False, MessageIds("", "q"))
_ALL = [(1, ALL_IDS)]
_ATTACH_LINK = links.attach_link(1, NEW, NEW, Q, prefetch=2, priority=0, link=LINK, sequence=1)
_AWAIT_OTHER = set_aside(Q, 300, [(OTHER, Obstacle.TARGET_FULL)])
_DELETE = commands.delete_queue(1, Q, if_unused=False, if_empty=False)
_REPLAY = replay.start_replay(1, Q, replay.Period())
_ENDING: Any = {"has_will": True, "expiry_s": 0, "first_unsent": 0}
_DECLARE = streams.declare_publisher(1, Q, b"new")
_JOIN = streams.attach_reader(attach(NEW), Seek(), b"new", is_dated=True, partition=1)
_COPY = small_copy(9)
_IMPORT = moves.import_queue(1, 9, 1, export_queue(Queue(9, QueueConfig())))

_PUBLISH = dict.fromkeys(("readers", "named readers", "standbys"), SCAN)  # it wakes those that wait
_ASSIGNED = "the caps on the windows of consumers"
_REPLAYED = "a replay caches a fixed number of runs"
_PARKED = "a node keeps it free for each fair queue, and counts it as used"
_FORGET = {"named readers": SCAN}
_RELEASE = {"unacked": EACH, "shared": EACH}
_FIND_LINK = {"consumers": SCAN}
_DROP = {"backlog": BLOCKS, "deliveries": SCAN}
_DISCARD = {"backlog": BLOCKS, "returned": EACH}
_SEARCH = {"backlog": BLOCKS, "returned": SCAN}
_BACKFILL = {"backlog": BLOCKS, "deliveries": SCAN, "consumers": SCAN}
_SEAL = {"consumers": EACH}
_ENDS_ALL = dict.fromkeys(("consumers", "queues", "sessions", "unacked", "shared"), EACH)

SHARD_ROWS = (
    Row(K.ENQUEUE, lambda _: enqueue([Q], 3, records(3)), _PUBLISH),
    Row(K.ENQUEUE_WITH, lambda _: enqueue_with([Q], 1, records(1), priority=1, dedup_ids=(b"id",)), _PUBLISH),
    Row(
        K.ENQUEUE_COLUMNS,
        lambda _: enqueue_with([Q], 2, records(2), columns=TimeColumns((9, 99), ())),
        _PUBLISH,
    ),
    Row(K.ATTACH, lambda _: attach(NEW, in_turn=True)),
    Row(K.ATTACH, lambda _: attach(NEW, prefetch=0), {}, "without a prefetch", _ASSIGNED),
    Row(K.ATTACH_READER, lambda _: streams.attach_reader(attach(NEW), Seek(Whence.FIRST), b"new")),
    Row(K.ATTACH_LINK, lambda _: _ATTACH_LINK, _FIND_LINK),
    Row(K.RELEASE_LINK, lambda _: _ATTACH_LINK + links.release_link(Q, LINK), _FIND_LINK),
    Row(
        K.SKIP_NUMBERS,
        lambda _: (
            enqueue_with([Q], 1, records(1), source_uid=links.sequence_of(1))
            + links.skip_numbers(Q, links.sequence_of(1), 9)
        ),
        _PUBLISH,
    ),
    Row(K.TRACE, lambda _: commands.trace({1: TRACE_FLAG}) + enqueue([Q], 3, records(3)), _PUBLISH),
    Row(K.VOUCH, lambda _: commands.confirm_liveness(1, NEW)),
    Row(K.DETACH, lambda _: commands.detach(1, FIRST) + commands.detach(1, MANY)),
    Row(
        K.CLOSE_SESSION,
        lambda _: commands.close_session(1, FIRST) + commands.close_session(1, MANY),
        {**_RELEASE, "queues": EACH},
    ),
    Row(K.RESIZE, lambda _: commands.resize_window(FIRST, 5)),
    Row(K.SET_READ_AHEAD, lambda _: commands.set_read_ahead(FIRST, 5)),
    Row(K.REPORT_UNSENT, lambda _: commands.report_unsent(FIRST, has_unsent=True), {"consumers": SCAN}),
    Row(K.SETTLE, lambda _: commands.settle(FIRST, [(1, 2)])),
    Row(K.SETTLE, lambda _: commands.settle(FIRST, _ALL), _RELEASE, "all"),
    Row(K.SETTLE_MANY, lambda _: commands.settle_many([FIRST, 1, 1, FIRST, 2, 2])),
    Row(K.REQUEUE, lambda _: commands.requeue(FIRST, _ALL, failed=True), _RELEASE),
    Row(K.DROP, lambda _: commands.drop(FIRST, _ALL, is_expired=True), _RELEASE),
    Row(K.AWAIT_ACKS, lambda _: await_acks(FIRST, _ALL)),
    Row(K.DISCARD, lambda _: commands.discard(FIRST, _ALL), _RELEASE),
    Row(K.PREPARE, lambda _: prepare(1, [Delivery(Q, FIRST, 1)])),
    Row(K.UNLESS_REFUSED, lambda _: unless_refused(())),
    Row(K.GET, lambda _: get_one(1, NEW, NEW, Q)),
    Row(K.GET_SOME, lambda _: commands.get_some(1, NEW, NEW, Q, 5)),
    Row(K.CREATE_QUEUE, lambda _: commands.create_queue(1, 9, config())),
    Row(
        K.DELETE_QUEUE,
        lambda _: _DELETE,
        {**_DROP, "consumers": EACH},
    ),
    Row(K.PURGE, lambda _: commands.purge(1, Q), _SEARCH),
    Row(
        K.PURGE, lambda _: commands.purge(1, Q, commands.PurgeBound(0, 1 << 60, 1 << 60)), _SEARCH, "bounded"
    ),
    Row(
        K.PAUSE,
        lambda _: sum([commands.pause_queue(1, Q, is_paused=on, by="") for on in (True, False)], ()),
        {"consumers": EACH},
    ),
    Row(K.CHANGE_QUEUE, _change(x_max_length=1), _DISCARD, "length"),
    Row(K.CHANGE_QUEUE, _change(x_delivery_limit=0), {"returned": SCAN}, "delivery limit"),
    Row(
        K.CHANGE_QUEUE,
        _change(x_dead_letter_exchange=None, x_order_by=None, x_retain_acked=None),
        {"backlog": BLOCKS},
        "removes",
        _ASSIGNED,
    ),
    Row(K.BACKFILL, _change(x_message_ttl=2 * HOUR_MS), _BACKFILL, "time to live"),
    Row(K.BACKFILL, _change(x_message_ttl=1), _BACKFILL, "all expire"),
    Row(K.BACKFILL, _change(x_max_length_bytes=10), _BACKFILL | _DISCARD, "bytes"),
    Row(K.BACKFILL, _change(x_order_by="header:id"), _BACKFILL, "keys"),
    Row(K.MESSAGE_OP, _message_op(MessageAction.DELETE, 0), _SEARCH, "delete"),
    Row(K.MESSAGE_OP, _message_op(MessageAction.MOVE, OTHER), _SEARCH, "move"),
    Row(K.TICK, lambda _: commands.tick()),
    Row(
        K.TICK,
        _wait,
        {"backlog": BLOCKS, "with timeouts": EACH, "queues": EACH, "shared": EACH},
        "when all is due",
        _PARKED,
    ),
    Row(K.SYNC_POINT, lambda _: commands.sync_point(1)),
    Row(K.SYNC_POINT, lambda _: query_pending_supply(1, FIRST), {}, "for a drain"),
    Row(K.DEAD_LETTERS_DONE, lambda _: commands.dead_letters_done(Q, 300)),
    Row(K.SET_ASIDE_DEAD_LETTERS, lambda _: set_aside(Q, 300, ())),
    Row(K.DEAD_LETTERS_RETRIED, lambda _: _AWAIT_OTHER + retried(Q, OTHER, 300, Exit.FORWARDED, 0)),
    Row(K.RELEASE_DEAD_LETTERS, lambda _: _AWAIT_OTHER + release(Q, OTHER)),
    Row(K.DROP_UNROUTABLE_LETTERS, lambda _: set_aside(Q, 300, ()) + drop_unroutable(Q, 300)),
    Row(K.EVICT_LETTERS, lambda _: _AWAIT_OTHER + evict_letters(1, Q)),
    Row(K.DROP_OUTBOX, lambda _: _DELETE + internal.drop_outbox(Q), {**_DROP, "consumers": EACH}),
    Row(K.DROP_SOURCE, lambda _: commands.drop_source(SOURCE), {"queues": SCAN}),
    Row(K.DROP_ALL_SOURCES, lambda _: commands.drop_all_sources(), {"queues": SCAN}),
    Row(K.NOTE_RETIREMENT, lambda _: note_retirement(1, 1, is_cleared=False)),
    Row(K.PROBE, lambda _: commands.probe(1, Q)),
    Row(K.ANSWER, lambda _: commands.answer_probe(1, 1)),
    Row(K.ANNOUNCE, lambda _: internal.announce(1, b"")),
    Row(K.TRUNCATE, lambda _: streams.truncate(1, Q, Seek(Whence.LAST)), {"stream": BLOCKS}),
    Row(K.STORE_OFFSET, lambda _: streams.store_offset(1, Q, b"new", Seek(Whence.AGE, 5))),
    Row(K.DELETE_OFFSET, lambda _: streams.delete_offset(1, Q, b"new")),
    *[
        Row(K.FORGET, lambda _, what=what: forget(1, Q, what, 1 << 60), _FORGET, what.name.lower())
        for what in RememberedState
    ],
    Row(K.DECLARE_PUBLISHER, lambda _: _DECLARE),
    Row(
        K.ENQUEUE_NAMED,
        lambda _: _DECLARE + enqueue_with([Q], 2, records(2), named=PublishingIds(b"new", bytes(16))),
        _PUBLISH,
    ),
    Row(K.STORE_LAST_OFFSET, lambda _: streams.store_last_offset(1, Q, b"new", 5)),
    Row(K.QUERY_STREAM, lambda _: streams.query_stream(1, Q, b"new", Seek(Whence.AGE, 5))),
    Row(K.ANSWER_TURN, lambda _: _JOIN + streams.answer_activation(NEW, Seek(Whence.FIRST))),
    Row(K.MERGE, _merge),
    Row(K.START_REPLAY, lambda _: _REPLAY, memory=_REPLAYED),
    Row(K.CANCEL_REPLAY, lambda _: _REPLAY + replay.cancel_replay(1, Q), memory=_REPLAYED),
    Row(K.DROP_HISTORY, lambda _: replay.drop_history(1, Q, replay.Period()), {"retaining": BLOCKS}),
    Row(K.STOP_PUBLISHING, lambda _: moves.stop_publishing(1, Q, 1)),
    Row(K.SEAL_QUEUE, lambda _: moves.stop_publishing(1, Q, 1) + seal_queue(1, Q, 1, 2)),
    Row(K.SEAL_BACKLOG, lambda _: moves.stop_publishing(1, Q, 1) + moves.seal_backlog(1, Q, 1, 2), _SEAL),
    Row(K.BEGIN_COPY, lambda _: _COPY[0]),
    Row(K.COPY_MESSAGES, lambda _: sum(_COPY[:2], ())),
    Row(K.ENQUEUE_COPIED, lambda _: _COPY[0] + enqueue_copied(NO_PROVENANCE, 1, 1, records(1), None)),
    Row(K.COPY_ROWS, lambda _: sum(_COPY[:3], ())),
    Row(K.IMPORT_COPY, lambda _: sum(_COPY, ())),
    Row(K.DROP_COPY, lambda _: _COPY[0] + drop_copy(1, 9, 1)),
    Row(K.AWAIT_IMPORT, lambda _: moves.await_import(1, MOVING, 1)),
    Row(K.KEEP_QUEUE, lambda _: moves.keep_queue(1, MOVING, 1)),
    Row(K.IMPORT_QUEUE, lambda _: _IMPORT),
    Row(K.HAND_OVER_TIMELINES, lambda _: sum(_COPY[:3], ()) + one_timeline(9)),
    Row(K.LOCATE_HELD, lambda _: locate_held(1, Q, 1, [(FIRST, 1)]), {"deliveries": SCAN}),
    Row(K.CLAIM_CONSUMERS, lambda _: moves.claim_consumers(1, Q, 1, [(FIRST, 2)])),
    Row(K.DROP_UNCLAIMED, lambda _: _IMPORT + moves.drop_unclaimed(1, 9, 1, 1)),
    Row(K.TRIM_STATE, lambda _: seal_queue(1, MOVING, 1, 2) + moves.trim_to_tombstone(1, MOVING, 1)),
    Row(K.OPEN_SESSION, lambda _: scenes.open_session(NEW, "device")),
    Row(K.ATTACH_SESSION, lambda shard: mqtt.attach_session(1, *shard.device, Q, NEW, window=2)),
    Row(K.END_CONNECTION, lambda shard: mqtt.end_connection(1, *shard.device, **_ENDING)),
    Row(K.FREE_STALE_IDS, lambda shard: mqtt.free_stale_ids(1, *shard.device, 2)),
    Row(K.PIN_QOS, lambda shard: mqtt.pin_qos(1, *shard.device, {1: 1}, 0)),
    Row(K.DELETE_SESSION, lambda _: mqtt.delete_session(1, VHOST, "device")),
    Row(K.LIST_SESSIONS, lambda _: list_sessions(1, VHOST, "", 10), {"sessions": SCAN}),
    Row(K.RECEIVE_QOS2, lambda shard: mqtt.receive_qos2(1, *shard.device, 1, [1])),
    Row(K.FORGET_RECEIVED, lambda shard: mqtt.forget_received(1, *shard.device, [1])),
    Row(K.RELEASE_QOS2, lambda shard: mqtt.release_qos2(1, *shard.device, DEVICE, [(1, 1)])),
    Row(K.FORGET_RELEASED, lambda shard: mqtt.forget_released(*shard.device, [1])),
    Row(K.AWAIT_WILL, lambda _: mqtt.await_will(1, VHOST, "device")),
    Row(K.WILLS_DONE, lambda shard: mqtt.end_connection(1, *shard.device, **_ENDING) + mqtt.wills_done(1)),
    Row(K.STORE_RETAINED, lambda _: scenes.store_retained("t/new")),
    Row(
        K.STORE_DATED_RETAINED,
        lambda _: mqtt.store_retained(
            1,
            VHOST,
            [mqtt.Retained("t/new", packed(1))],
            count_max=1 << 30,
            bytes_max=1 << 30,
            date=Date(1, 1),
        ),
    ),
    Row(K.TAKE_EVICTION_TURN, lambda _: take_eviction_turn(1)),
    Row(K.EVICT, lambda _: commands.detach(1, FIRST) + mqtt.evict(1, 0, Q), _DROP),
    Row(K.READ_RETAINED, lambda _: mqtt.read_retained(1, VHOST, ["#"], (0, ""))),
    Row(K.LIST_TOPICS, lambda _: mqtt.list_topics(1, VHOST, "t", "", 10)),
    Row(K.DROP_VHOST, lambda _: mqtt.drop_vhost(VHOST), {"sessions": SCAN}),
    Row(
        K.EXPIRE_QUEUE,
        lambda _: commands.detach(1, FIRST) + mqtt.expire_queue(Q) + mqtt.expire_queue(DEVICE_QUEUE),
        _DROP,
    ),
    Row(K.HAND_OVER, lambda _: mqtt.move_to_member_queue(FIRST, [(1, 2)], OTHER)),
    Row(None, Replica.end_node, _ENDS_ALL, "a node dies"),
    Row(None, _save, {"backlog": BLOCKS, "deliveries": SCAN, "consumers": SCAN}, "a checkpoint"),
    Row(
        None,
        Replica.start,
        dict.fromkeys(scenes.SIZES, LOAD) | {"backlog": BLOCKS},
        "a start",
    ),
)


def _uid(replica: Replica) -> int:
    uid: int = replica.machine.topology.queue("v", "q").uid
    return uid


def _move(replica: Replica, steps: int) -> Parts:
    uid, places = _uid(replica), {"source": 1, "target": 2}
    move = (len(replica.log) + 1 << 16) + 1
    made = (
        changes.plan_move(1, uid, **places, reason=MoveReason.DISK),
        changes.begin_queue_cutover(1, uid, **places),
        changes.switch_move(1, uid, move, **places),
        changes.end_move(1, uid, move),
        changes.settle_move(1, uid, move, is_imported=False),
    )
    return sum(made[: steps + 1], ())


C = ChangeKind
_PURGE = audit.Detail("queue", "purged", "v", "q")
_BY_ANN = audit.actor_prefix(audit.Actor("n1", "ann"))
_RECORD = LinkRecord("v", "shovel", "s", LINK)

METADATA_ROWS = (
    Row(C.DECLARE_EXCHANGE, lambda _: scenes.declare_exchange("new")),
    Row(
        C.DELETE_EXCHANGE,
        lambda _: changes.delete_exchange(1, "v", "x", if_unused=False),
        dict.fromkeys(("bound queues", "bindings", "exchanges"), EACH),
    ),
    Row(C.BIND_QUEUE, lambda _: scenes.bind("q", "new")),
    Row(C.UNBIND_QUEUE, lambda _: changes.unbind_queue(1, "v", "q", "x", "k", {}, FIRST)),
    Row(C.BIND_EXCHANGE, lambda _: changes.bind_exchange(1, "v", "y", "x", "new", {})),
    Row(C.UNBIND_EXCHANGE, lambda _: changes.unbind_exchange(1, "v", "y", "x", "k", {})),
    Row(C.DECLARE_QUEUE, lambda _: scenes.declare_queue("new")),
    Row(C.DELETE_QUEUE, lambda replica: changes.delete_queue(1, _uid(replica)), {"bindings": EACH}),
    Row(
        C.DROP_TOMBSTONES,
        lambda replica: changes.delete_queue(1, _uid(replica)) + changes.drop_tombstones([_uid(replica)]),
        {"bindings": EACH},
    ),
    Row(C.CHANGE_QUEUE, lambda _: changes.change_queue(1, "v", "q", {"x-max-length": 5})),
    Row(
        C.CLOSE_SESSION,
        lambda _: changes.close_session(1, FIRST) + changes.close_session(1, MANY),
        {"exclusive queues": EACH},
    ),
    Row(C.ADD_VHOST, lambda _: changes.add_vhost(1, "new")),
    Row(C.DELETE_VHOST, lambda _: changes.delete_vhost(1, "v"), {"records": EACH, "policies": EACH}),
    Row(C.SET_TRACING, lambda _: changes.set_tracing(1, "v", is_on=True)),
    Row(C.SET_VHOST_METADATA, lambda _: changes.set_vhost_metadata(1, "v", VhostMetadata("", ("a",)))),
    Row(C.ADD_USER, lambda _: changes.add_user(1, "ann", b"salt", b"hash")),
    Row(C.DELETE_USER, lambda _: changes.delete_user(1, "ann"), {"vhosts": EACH}),
    Row(C.SET_PERMISSIONS, lambda _: changes.set_permissions(1, "ann", "v", "a", "a", "a")),
    Row(C.CLEAR_PERMISSIONS, lambda _: changes.clear_permissions(1, "ann", "v")),
    Row(C.SET_TOPIC_PERMISSION, lambda _: changes.set_topic_permission(1, "ann", "v", "y", "a", "a")),
    Row(C.CLEAR_TOPIC_PERMISSIONS, lambda _: changes.clear_topic_permissions(1, "ann", "v")),
    Row(C.SET_LIMITS, lambda _: changes.set_limits(1, Scope.VHOST, "v", {"max-connections": None})),
    Row(C.COUNT_CONNECTION, lambda _: changes.count_connection(1, NEW, "ann", "v", is_open=False)),
    Row(C.SKIP_UIDS, lambda _: changes.skip_uids()),
    Row(
        C.ADOPT_QUEUE,
        lambda replica: changes.skip_uids() + changes.adopt_queue(len(replica.log) + 2 << 16, 1, b""),
        {"records": SCAN, "policies": SCAN},
    ),
    Row(C.PLAN_MOVE, lambda replica: _move(replica, 0)),
    Row(
        C.CANCEL_PLAN,
        lambda each: _move(each, 0) + changes.cancel_move_plan(1, _uid(each), len(each.log) + 1 << 16),
    ),
    Row(C.BEGIN_MOVE, lambda replica: _move(replica, 1)),
    Row(C.SWITCH_MOVE, lambda replica: _move(replica, 2)),
    Row(C.END_MOVE, lambda replica: _move(replica, 3)),
    Row(C.SETTLE_MOVE, lambda replica: _move(replica, 4)),
    Row(C.SET_POLICY, lambda _: scenes.set_policy("p"), {"policies": SCAN}),
    Row(C.CLEAR_POLICY, lambda _: changes.clear_policy(1, "v", "p"), {"policies": SCAN}),
    Row(C.SET_PARAMETER, lambda _: changes.set_parameter(1, "v", "shovel", "s", [2])),
    Row(C.CLEAR_PARAMETER, lambda _: changes.clear_parameter(1, "v", "shovel", "s")),
    Row(C.SET_AUTHOR, lambda _: changes.set_author("v", "shovel", "s", CREATOR["creator"])),
    Row(C.JOIN_SUBSCRIBERS, lambda _: mqtt_changes.join_mqtt(1, 1)),
    Row(C.SUBSCRIBE, lambda _: scenes.subscribe("device", "new")),
    Row(C.DECLARE_SHARE, lambda _: mqtt_changes.declare_share(1, "v", "$share/g/t", group=1, arguments={})),
    Row(C.LIFT_FORMER_LIMITS, lambda _: mqtt_changes.lift_former_limits(1, [1])),
    Row(C.SET_LINK, lambda _: changes.set_link(1, "v", "shovel", "s", [2], **CREATOR)),
    Row(C.CONTROL_LINK, lambda _: changes.control_link(1, *_RECORD[:3], action=LinkAction.PAUSE, **CREATOR)),
    Row(C.SAVE_LINK, lambda _: changes.save_link_progress(1, _RECORD, "s", LinkProgress(1, 0, 0, None, ""))),
    Row(C.FORGET_LINK, lambda _: changes.forget_link_progress(_RECORD, "s")),
    Row(C.END_LINK, lambda _: changes.end_link(1, _RECORD)),
    Row(C.RETIRE, lambda _: changes.retire_cluster(1, "west", is_final=True)),
    Row(
        C.CLEAR_RETIREMENT,
        lambda _: changes.retire_cluster(1, "west", is_final=True) + changes.clear_retirement(1),
    ),
    Row(C.SET_STANDBY, lambda _: changes.set_standby(1, "west", 1, 1)),
    Row(C.SAVE_STANDBY, lambda _: changes.set_standby(1, "west", 1, 1) + changes.save_standby_instant(1, 2)),
    Row(C.FORGET_STANDBY, lambda _: changes.set_standby(1, "west", 1, 1) + changes.forget_standby(1, "west")),
    Row(C.NOTE_PREDECESSOR_RETIRED, lambda _: changes.note_predecessor_retired(1)),
    Row(
        C.ACTOR,
        lambda _: _BY_ANN + changes.delete_vhost(1, "v"),
        {"records": EACH, "policies": EACH},
    ),
    Row(
        C.DETAIL,
        lambda _: _BY_ANN + audit.record_external_change(1, _PURGE),
    ),
    Row(
        C.DROP_ARCHIVED, lambda _: _BY_ANN + changes.add_vhost(1, "new") + audit.drop_archived(1, 0, 1 << 60)
    ),
    Row(C.NOTE_DISPLACED, lambda _: audit.note_displaced(1, 2, 1)),
    Row(C.NOTE_INTENT, lambda _: _BY_ANN + audit.note_intent(1, 1, _PURGE)),
    Row(
        C.END_INTENT,
        lambda _: _BY_ANN + audit.note_intent(1, 1, _PURGE) + audit.end_intent(1, 1, is_in_doubt=True),
    ),
    Row(
        C.CONDITION,
        lambda _: Condition(Subject(Kind.VHOST, "v"), ("*",)).guard(changes.set_tracing(1, "v", is_on=True)),
    ),
    Row(C.DROP_SECTIONS, lambda _: audit.drop_sections(1, 1 << 60)),
    Row(None, Replica.end_node, {"exclusive queues": EACH, "connections": EACH}, "a node dies"),
    Row(None, Replica.save, {}, "a checkpoint"),
    Row(None, Replica.start, {"records": LOAD, "policies": LOAD}, "a start"),
)
