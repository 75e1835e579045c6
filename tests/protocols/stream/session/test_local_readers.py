"""A reader outside a group reads the replica of its own node, and the readers of a node share their chunks."""

from dataclasses import replace

import pytest

from cluster.roster import Placement
from node.broker.metadata.records import QueueRecord
from node.broker.queues.commands.admin import pause_queue
from node.broker.queues.streams import local_reading, merging
from node.broker.queues.streams.commands import Seek, Whence, truncate
from node.management.stats.streams import read_cursors
from node.protocols.stream.connection import subscription
from node.session.delivery import shared_chunks
from node.session.delivery.local_reader import REPORT_MS
from node.session.delivery.shared_chunks import SharedChunks
from node.session.monitoring.stats import IDLE_MS
from tests.contract.broker import NONE, VHOST, Broker
from tests.node.parts import context_of
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.peer import OK, Peer, message
from tests.sim.cutovers import EACH_HALT, cutover

RUNS = [range(at, at + 3) for at in range(0, 30, 3)]


def writer_of(broker: Broker, *runs: range, **arguments: str) -> Peer:
    peer = Peer(broker)
    assert peer.code(f.create, "s", arguments) is OK
    peer.fill(*runs)
    return peer


def reader_of(broker: Broker, credit: int = 100, node: int = 1, **tune: int) -> Peer:
    peer = Peer(broker, node=node, **tune)
    assert peer.code(f.subscribe, 0, "s", credit=credit) is OK
    return peer


def record_of(broker: Broker) -> QueueRecord:
    return broker.cores[1].metadata.topology.queue(VHOST, "s")


def lags(broker: Broker) -> list[list[int]]:
    """As each replica knows them."""
    group, uid = record_of(broker).group, record_of(broker).uid
    return [[each.lag for each in read_cursors(one.machine, uid)] for one in broker.replicas(group).values()]


def assigned(broker: Broker) -> int:
    """How many messages the group counts as held, once the batched acks have reached it."""
    broker.wait()
    record = record_of(broker)
    return broker.cores[1].shards[record.group].stored_queues()[record.uid].unacked_count


def submit(broker: Broker, command: tuple[bytes, ...]) -> None:
    broker.cores[1].submit(record_of(broker).group, command)
    broker.world.wake(broker.world.nodes[1])
    broker.wait()


def shared_of(broker: Broker) -> SharedChunks:
    return context_of(broker.cores[1]).locator.chunks


@pytest.fixture
def built(monkeypatch: pytest.MonkeyPatch) -> list[bytes]:
    """The entries of each chunk that is built."""
    entries, crc = list[bytes](), subscription.crc32
    monkeypatch.setattr(subscription, "crc32", lambda each: entries.append(each) or crc(each))
    return entries


def test_replay_adds_one_entry_however_many_credits_it_takes(start) -> None:
    broker = start(3)
    writer_of(broker, *RUNS)
    reader, shard = reader_of(broker, credit=1, node=2), broker.replicas(1)[2]
    before = shard.applied
    for _ in RUNS[1:]:
        reader.link.send(f.credit(0))
        broker.wait(50)
    broker.wait(200)
    assert (reader.offsets(), shard.applied - before, lags(broker)) == (list(range(30)), 1, [[0]] * 3)


def test_all_replicas_learn_the_lag_of_a_reader_that_stops_and_its_node_knows_why(start) -> None:
    broker = start(3)
    writer_of(broker, *RUNS)
    slow, _ = reader_of(broker, credit=2, node=2), reader_of(broker, credit=len(RUNS), node=2)
    broker.wait(IDLE_MS + REPORT_MS)
    rows = [row for each in broker.cores[2].frontend.sessions() for row in each.rows("consumers")]
    assert (slow.offsets(), lags(broker)) == (list(range(6)), [[24, 0]] * 3)
    assert [row["progress"]["state_reason"] for row in rows] == ["no_credit", None]


def test_what_one_node_has_confirmed_reaches_the_readers_of_all(start) -> None:
    broker = start(3)
    writer, readers = writer_of(broker), [reader_of(broker, node=node) for node in broker.cores]
    for number in range(3):
        writer.publish(number)
        assert [each.offsets() for each in readers] == [[number]] * 3


def test_reader_that_was_overtaken_goes_on_at_the_oldest_message(broker: Broker) -> None:
    writer_of(broker, *RUNS)
    reader = reader_of(broker, credit=1)
    submit(broker, truncate(0, record_of(broker).uid, Seek(Whence.OFFSET, 25)))
    reader.send(f.credit(0, 9))
    assert reader.offsets() == [0, 1, 2, *range(25, 30)]


def test_reader_goes_on_within_a_merged_run(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(merging, "WINDOW_WEIGHT", 4_000)
    monkeypatch.setattr(merging, "COMMANDS_MIN", 2)
    writer, reader = writer_of(broker, *RUNS[:2]), reader_of(broker, credit=1)
    for ids in RUNS[2:]:
        writer.publish(*ids)
    broker.replicas(1)[1].compact_soon()
    broker.wait(2_000)
    reader.send(f.credit(0, 99))
    chunks = reader.chunks()
    assert len(chunks) < len(RUNS)
    assert [each for chunk in chunks for each in chunk.messages] == list(map(message, range(30)))


def test_reader_at_the_end_of_a_small_stream_gets_a_message_that_exceeds_it(broker: Broker) -> None:
    writer, reader = writer_of(broker, **{"max-length-bytes": "100"}), reader_of(broker)
    writer.send(f.publish(0, [(1, f.data_message(bytes(500)))]))
    assert (reader.offsets(), writer.stored()) == ([0], [])


def test_reader_opens_its_window_when_the_limit_becomes_small(broker: Broker, monkeypatch) -> None:
    writer_of(broker, *RUNS, **{"max-age": "1h"})
    reader = reader_of(broker, credit=2)
    monkeypatch.setattr(local_reading, "RETAINED_MS_MIN", 1 << 40)
    reader.send(f.credit(0))
    assert (reader.offsets(), assigned(broker)) == (list(range(9)), 21)


def test_pause_holds_a_reader(broker: Broker) -> None:
    writer_of(broker, *RUNS)
    reader, uid = reader_of(broker, credit=1), record_of(broker).uid
    submit(broker, pause_queue(0, uid, is_paused=True, by="ann"))
    reader.send(f.credit(0, 99))
    assert reader.offsets() == [0, 1, 2]
    submit(broker, pause_queue(0, uid, is_paused=False, by="ann"))
    assert reader.offsets() == list(range(3, 30))


@pytest.mark.parametrize("credit", [2, 100])
def test_reader_goes_on_when_its_replica_leaves(start, monkeypatch: pytest.MonkeyPatch, credit: int) -> None:
    broker = start(4)
    broker.wait_until(broker.is_placed)
    writer, (gateway,) = writer_of(broker, *RUNS), broker.gateways(1)
    node, *others = broker.replicas(1)
    reader, placements = reader_of(broker, credit, node), list(broker.roster.placements)
    placements[1] = Placement(tuple(sorted([gateway, *others])), others[0])
    monkeypatch.setattr(
        "cluster.membership.lifecycle.Lifecycle.next_roster",
        lambda _self, roster, _now_ms: replace(roster, placements=tuple(placements)),
    )
    broker.wait_until(lambda: broker.gateways(1) == [node])
    writer.publish(30)
    if credit < len(RUNS):
        reader.send(f.credit(0, 99))
    broker.wait(500)
    assert reader.offsets() == list(range(31))


@EACH_HALT
def test_reader_at_the_end_follows_a_move_and_stays_local(start, halt: str) -> None:
    broker = start(shards=2)
    writer, reader = writer_of(broker, range(3)), reader_of(broker, credit=2)
    with cutover(broker, record_of(broker).uid, halt):
        writer.publish(3)
    writer.publish(4)
    assert (reader.offsets(), assigned(broker), lags(broker)) == ([0, 1, 2, 3], 0, [[1]])


def test_damaged_entry_comes_from_another_node(start) -> None:
    broker = start(3)
    writer_of(broker, range(3)).send(f.publish(0, [(3, f.data_message(b"needle"))]))
    disk = broker.world.nodes[2].disk
    (index,) = [index for index, entry in disk.images[1].log.items() if b"needle" in entry.data]
    disk.damage(1, index)
    reader = reader_of(broker, node=2)
    broker.wait(2_000)
    assert [chunk.messages[-1] for chunk in reader.chunks()] == [message(2), f.data_message(b"needle")]
    assert index not in disk.images[1].damaged or index in disk.images[1].live


def test_chunk_is_built_once_and_kept_only_until_all_have_had_it(broker: Broker, built: list[bytes]) -> None:
    writer, readers = writer_of(broker), [reader_of(broker, credit) for credit in (9, 9, 1)]
    writer.publish(0, 1)
    assert (len(built), shared_of(broker).size_bytes) == (1, 0)
    writer.publish(2)
    assert shared_of(broker).size_bytes > 0
    readers[2].send(f.credit(0))
    assert (len(built), shared_of(broker).size_bytes) == (2, 0)
    assert [[chunk.messages for chunk in each.chunks()] for each in readers] == [
        [[message(0), message(1)], [message(2)]]
    ] * 3
    assert context_of(broker.cores[1]).counters.queue(record_of(broker).uid).deliver_no_ack == 9


def test_reader_with_smaller_frames_builds_its_own_chunks(broker: Broker) -> None:
    writer, large, small = writer_of(broker), reader_of(broker), reader_of(broker, frame_max=4_096)
    writer.send(f.publish(0, [(each, f.data_message(bytes(3_000))) for each in range(3)]))
    assert (len(large.chunks()), len(small.chunks())) == (1, 3)


def test_kept_chunks_are_bounded_and_end(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    writer_of(broker, *RUNS)
    reader_of(broker)
    assert shared_of(broker).size_bytes == 0
    monkeypatch.setattr(shared_chunks, "BYTES_MAX", 2_000)
    reader_of(broker)
    assert 0 < shared_of(broker).size_bytes <= 2_000
    broker.wait(6_000)
    assert (shared_of(broker).size_bytes, shared_of(broker).by_key) == (0, {})


def test_kept_chunk_waits_for_the_lease_and_needs_the_permission(broker: Broker) -> None:
    writer_of(broker, *RUNS[:2])
    slow, _ = reader_of(broker, credit=0), reader_of(broker)
    locator = context_of(broker.cores[1]).locator
    assert len(shared_of(broker).by_key) == 2
    leases, locator.lapsed = locator.lapsed, (1,)
    slow.send(f.credit(0))
    assert slow.offsets() == []
    locator.lapsed = leases
    broker.wait()
    broker.permit(read=NONE)
    slow.send(f.credit(0))
    assert (slow.offsets(), slow.lost_streams()) == ([0, 1, 2], ["s"])
