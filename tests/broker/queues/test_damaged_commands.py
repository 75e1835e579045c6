"""No bytes in the log make the queue machine raise, unless they are of a kind from a newer version."""

import struct

import hypothesis.strategies as st
import pytest
from hypothesis import example, given, settings

from node.broker.argument_tables import encode_table
from node.broker.errors import UnknownCommand
from node.broker.queues import commands
from node.broker.queues.clock import note_retirement
from node.broker.queues.commands import (
    CommandKind,
    EntryTraits,
    MalformedCommand,
    MessageAction,
    MessageRange,
    links,
    pause_queue,
    waiting_letters,
)
from node.broker.queues.commands.consuming import await_acks
from node.broker.queues.commands.eviction import evict_letters, take_eviction_turn
from node.broker.queues.commands.forgetting import RememberedState, forget
from node.broker.queues.commands.internal import announce
from node.broker.queues.commands.provenance import NO_PROVENANCE
from node.broker.queues.commands.publishing import PublishingIds, enqueue_copied
from node.broker.queues.commands.transactions import Delivery, prepare, unless_refused
from node.broker.queues.legacy.empty_moves import export_queue
from node.broker.queues.moves import commands as moving
from node.broker.queues.moves.copy_commands import drop_copy
from node.broker.queues.moves.locating import locate_held
from node.broker.queues.mqtt import commands as mqtt
from node.broker.queues.mqtt.retained import Date
from node.broker.queues.replay import commands as replay
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams import commands as streams
from node.message.ids import MessageIds
from tests.broker.old_commands import get_one, list_sessions
from tests.broker.queues.copying import seal_queue, small_copy
from tests.broker.queues.driver import (
    HEADER_BYTES,
    NODES,
    REQUEST_ID,
    Driver,
    config,
    enqueue,
    enqueue_with,
    packed,
)
from tests.broker.queues.timelines import one_timeline
from tests.broker.queues.whole_state import state_bytes
from tests.sweeps import examples

VALID = [
    commands.create_queue(REQUEST_ID, 8, b"\1\4args"),
    commands.delete_queue(REQUEST_ID, 8, if_unused=True, if_empty=True),
    commands.purge(REQUEST_ID, 8),
    commands.attach(REQUEST_ID, 1, 2, 7, prefetch=3, no_ack=True, exclusive=True, priority=-5),
    commands.detach(REQUEST_ID, 1),
    commands.settle(1, [(1, 2), (4, 9)]),
    commands.requeue(1, [(1, 2)], failed=True),
    commands.discard(1, [(3, 3)]),
    commands.drop(1, [(3, 3)], is_expired=True),
    get_one(REQUEST_ID, 1, 9, 7),
    commands.close_session(REQUEST_ID, 1),
    commands.tick(),
    enqueue([7, 8], 3, packed(3, 2)),
    enqueue_with(
        [7, 8], 2, packed(2, 2), priority=3, ttl_ms=5, delay_ms=9, source_uid=4, source_low=1, source_seq=3
    ),
    commands.sync_point(REQUEST_ID),
    commands.dead_letters_done(7, 2),
    commands.drop_source(4),
    commands.resize_window(1, 4),
    commands.probe(REQUEST_ID, 7),
    commands.answer_probe(REQUEST_ID, 1),
    commands.change_queue(REQUEST_ID, 7, 3, encode_table({"x-max-length": 2, "x-message-ttl": 9})),
    commands.backfill(
        7, 0, 3, [EntryTraits(2, HEADER_BYTES, 5, 7, (1, 2), ((5, 6), (7, -1))), EntryTraits(2, 9, 5, -1, ())]
    ),
    commands.get_some(REQUEST_ID, 1, 9, 7, 3),
    commands.set_read_ahead(1, 3),
    commands.message_op(
        REQUEST_ID,
        7,
        MessageAction.DELETE,
        0,
        [MessageRange(2, HEADER_BYTES, 0, 2), MessageRange(2, HEADER_BYTES, 1, 9, 5)],
    ),
    pause_queue(REQUEST_ID, 7, is_paused=True, by="ann"),
    commands.drop_all_sources(),
    moving.stop_publishing(REQUEST_ID, 7, 5),
    seal_queue(REQUEST_ID, 7, 5, 2),
    moving.seal_backlog(REQUEST_ID, 7, 5, 2),
    *small_copy(9),
    drop_copy(REQUEST_ID, 9, 1),
    enqueue_copied(NO_PROVENANCE, 5, 1, packed(1), None),
    moving.await_import(REQUEST_ID, 7, 5),
    await_acks(1, [(1, 2)]),
    moving.keep_queue(REQUEST_ID, 7, 5),
    moving.import_queue(REQUEST_ID, 9, 5, export_queue(Queue(9, commands.QueueConfig()))),
    one_timeline(9),
    locate_held(REQUEST_ID, 7, 5, [(1, 1)]),
    moving.claim_consumers(REQUEST_ID, 7, 5, [(1, 4)]),
    moving.drop_unclaimed(REQUEST_ID, 7, 5, 2),
    moving.trim_to_tombstone(REQUEST_ID, 7, 5),
    mqtt.open_session(
        REQUEST_ID, 1, 5, "c", "ann", clean_start=False, expiry_s=9, will=packed(1, 2), will_delay_s=1
    ),
    mqtt.attach_session(REQUEST_ID, 1, 1, 7, 5, window=2),
    mqtt.end_connection(REQUEST_ID, 1, 1, has_will=True, expiry_s=1, first_unsent=2),
    mqtt.delete_session(REQUEST_ID, 5, "c"),
    list_sessions(REQUEST_ID, 0, "b", 3),
    mqtt.receive_qos2(REQUEST_ID, 1, 1, 1, [4, 5]),
    mqtt.forget_received(REQUEST_ID, 1, 1, [4]),
    mqtt.release_qos2(REQUEST_ID, 1, 1, 5, [(1, 1), (2, 2)]),
    mqtt.forget_released(1, 1, [1]),
    mqtt.pin_qos(1, 1, 1, {1: 2}, 1),
    mqtt.await_will(REQUEST_ID, 5, "c"),
    mqtt.wills_done(1),
    mqtt.store_retained(REQUEST_ID, 5, [mqtt.Retained("a/b", packed(1, 2), 9)], count_max=2, bytes_max=99),
    mqtt.read_retained(REQUEST_ID, 5, ["a/+", "#"], (0, "a")),
    mqtt.list_topics(REQUEST_ID, 5, "a", "", 3),
    mqtt.drop_vhost(5),
    announce(REQUEST_ID, b"news"),
    mqtt.expire_queue(7),
    mqtt.move_to_member_queue(1, [(1, 2)], 8),
    commands.confirm_liveness(1, 5),
    enqueue_with([7, 8], 2, packed(2, 2), columns=commands.TimeColumns((5, -1), (0, 9))),
    links.attach_link(REQUEST_ID, 1, 99, 7, prefetch=2, priority=0, link=1, sequence=2),
    links.release_link(7, 1),
    links.skip_numbers(7, links.sequence_of(1), 9),
    streams.attach_reader(
        commands.attach(REQUEST_ID, 1, 3, 2, prefetch=3, no_ack=False, exclusive=False, priority=0),
        streams.Seek(streams.Whence.AGE, 9),
        b"ann",
    ),
    streams.truncate(REQUEST_ID, 2, streams.Seek(streams.Whence.OFFSET, 1)),
    streams.store_offset(REQUEST_ID, 2, b"a", streams.Seek(streams.Whence.LAST)),
    streams.delete_offset(REQUEST_ID, 2, b"a"),
    streams.skip_merge(2, 0, 1),
    replay.start_replay(REQUEST_ID, 1, replay.Period(), by="ann"),
    replay.cancel_replay(REQUEST_ID, 1),
    replay.drop_history(REQUEST_ID, 1, replay.Period()),
    commands.drop_outbox(4),
    waiting_letters.set_aside(4, 2, [(7, 2)]),
    waiting_letters.retried(4, 7, 1, 32, 0),
    waiting_letters.release(4, 7),
    waiting_letters.drop_unroutable(4, 2),
    evict_letters(1, 4),
    commands.trace({0: commands.TraceFlag(1, 0, 5, False, MessageIds("x", "key", "id"))}),
    enqueue_with([2, 7], 2, packed(2, 2), named=PublishingIds(b"a", bytes(15) + b"\1")),
    streams.declare_publisher(REQUEST_ID, 2, b"a"),
    streams.store_last_offset(REQUEST_ID, 2, b"a", 1),
    streams.query_stream(REQUEST_ID, 2, b"a"),
    streams.answer_activation(3, streams.Seek(streams.Whence.FIRST)),
    forget(REQUEST_ID, 2, RememberedState.STORED_OFFSETS, 5),
    mqtt.free_stale_ids(1, 1, 1, 2),
    mqtt.store_retained(
        REQUEST_ID, 1, [mqtt.Retained("t", packed(1))], count_max=9, bytes_max=99, date=Date(5, 1)
    ),
    take_eviction_turn(REQUEST_ID),
    mqtt.evict(REQUEST_ID, 0, 7),
    prepare(REQUEST_ID, [Delivery(7, 1, 1), Delivery(8, 2, 3)]),
    unless_refused(()),
    commands.settle_many([1, 1, 1, 2, 1, 3]),
    note_retirement(REQUEST_ID, 1, is_cleared=False),
    commands.report_unsent(1, has_unsent=True),
]
INTEGERS = [0, 1, 2, 7, 8, 9, 0xFFFF, 1 << 31, (1 << 32) - 1, 1 << 63, (1 << 64) - 1]


@st.composite
def bodies(draw: st.DrawFn) -> bytes:
    """A command of a known kind with a body of random bytes, of boundary integers, or of a damaged command."""
    kind = draw(st.sampled_from(CommandKind))
    shape = draw(st.sampled_from(["bytes", "integers", "damaged"]))
    if shape == "bytes":
        body = draw(st.binary(max_size=80))
    elif shape == "integers":
        numbers = draw(st.lists(st.sampled_from(INTEGERS), max_size=6))
        body = b"".join(struct.pack(">Q", number) for number in numbers) + draw(st.binary(max_size=9))
    else:
        damaged = bytearray(b"".join(VALID[list(CommandKind).index(kind)])[5:])
        for _ in range(draw(st.integers(0, 3)) if damaged else 0):
            damaged[draw(st.integers(0, len(damaged) - 1))] = draw(st.sampled_from([0, 1, 7, 127, 255]))
        body = bytes(damaged[: draw(st.integers(0, len(damaged)))] if draw(st.booleans()) else damaged)
    return struct.pack(">BI", kind, len(body)) + body


def busy_driver() -> Driver:
    """A driver whose queue has ready, returned and held messages."""
    driver = Driver()
    driver.queue(
        config=config(
            x_max_priority=9,
            x_message_ttl=1000,
            x_max_length=20,
            x_max_length_bytes=90,
            x_dead_letter_exchange="dead",
            x_delivery_limit=1,
            x_delayed_retry_type="all",
            x_delayed_retry_min=1 << 62,
        )
    )
    driver.publish(9)
    driver.run(commands.discard(1, [(1, 1)]))
    driver.attach(1, prefetch=5)
    driver.run(commands.settle(1, [(2, 3)]))
    driver.run(get_one(0, 1, 9, 7))
    driver.queue(2, config(x_queue_type="stream", x_max_age="1s", x_max_length_bytes=90))
    driver.publish(3, 2)
    return driver


@settings(max_examples=examples(250))
@given(st.lists(bodies(), max_size=6), st.binary(max_size=8), st.sampled_from(NODES))
def test_apply_is_total_for_known_kinds(batch: list[bytes], rest: bytes, origin: int) -> None:
    """raft.md: apply is a total function; replicas stay equal and can be saved, whatever the commands."""
    driver = busy_driver()
    tail = bytes([CommandKind.SETTLE]) + rest  # a command that is cut off
    driver.run_everywhere(bytes(HEADER_BYTES) + b"".join(batch) + tail, origin)
    driver.checkpoint()
    assert state_bytes(driver.restored()) == state_bytes(driver.machines[2])
    assert driver.restored().live() == driver.machines[2].live()


@settings(max_examples=examples(200))
@given(st.binary(max_size=60))
def test_apply_of_any_bytes_raises_nothing_but_unknown_command(data: bytes) -> None:
    """An unknown kind stops the group with the state as it was."""
    driver = busy_driver()
    state = state_bytes(driver.machine)
    try:
        driver.run_everywhere(bytes(HEADER_BYTES) + data)
    except UnknownCommand:
        assert state_bytes(driver.machine) == state


@given(st.binary(max_size=60), st.integers(0, 70))
@example(bytes([CommandKind.ENQUEUE_WITH]) + bytes(18), 0)
def test_enqueue_layout_of_other_bytes_raises_malformed_command(data: bytes, offset: int) -> None:
    """The reader of an entry never gets a layout that does not add up."""
    try:
        records, count = commands.enqueue_layout(data, offset)
    except MalformedCommand:
        return
    assert records + 8 * count <= offset + 5 + int.from_bytes(data[offset + 1 : offset + 5], "big")
    assert offset + 19 <= records


WITH_BODY = [
    (kind, parts)
    for kind, parts in zip(CommandKind, VALID, strict=True)
    if kind not in (CommandKind.TICK, CommandKind.DROP_ALL_SOURCES)
]


@pytest.mark.parametrize(
    "parts", [parts for _, parts in WITH_BODY], ids=[kind.name.lower() for kind, _ in WITH_BODY]
)
def test_malformed_command_is_ignored(parts: commands.Parts) -> None:
    """A body that is cut short changes nothing and answers nothing."""
    command = b"".join(parts)
    driver = busy_driver()
    state = state_bytes(driver.machine)
    assert driver.run((struct.pack(">BI", command[0], 3) + command[5:8],)) == []
    assert state_bytes(driver.machine) == state
