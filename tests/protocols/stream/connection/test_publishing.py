"""Publishers: bursts, sub-entries, and the outcomes of publishing ids."""

import gzip
import tracemalloc
from typing import Any

import pytest

from node.errors import AccessRefused, NotFound
from node.limits import RUN_BYTES_MAX_DEFAULT, STREAM_FILTER_BYTES_MAX, STREAM_SUB_ENTRY_BYTES_MAX
from node.message.channel_events import ChannelClosed, ChannelClosing
from node.protocols.stream.connection import unpacking
from node.protocols.stream.wire.codec import COMPILED
from node.protocols.stream.wire.codes import Code
from tests.protocols.stream import frames as f
from tests.protocols.stream.connection.peer import Peer, ids_of, messages_of

MESSAGE_BYTES_MAX = 1_048_507
ONE = f.batch([b"m"])


def values(peer: Peer) -> list[Any]:
    return [frame.value[1] for frame in peer.take()]


def bursts_of(peer: Peer, frame: bytes) -> list[Any]:
    """Of all steps. The reference codec needs several for a large entry, where the compiled one needs one."""
    bursts = peer.send(frame)
    while peer.core.has_backlog:
        bursts += peer.send()
    assert len(bursts) == 1 or not COMPILED
    return bursts


def test_neighbouring_frames_are_one_burst_with_one_confirm() -> None:
    peer = Peer().open()
    publisher = peer.publisher()
    (burst,) = peer.send(*[f.publish(1, [(10 * number, b"%d" % number)]) for number in range(3)])
    assert (burst.first_seq, ids_of(burst), messages_of(burst)) == (1, [0, 10, 20], [b"0", b"1", b"2"])
    assert [(args, count) for args, count, _ in burst.runs] == [(b"\0\x01s\x01", 3)]
    publisher.confirm([(3, 3)])
    publisher.confirm([(1, 2)])
    assert values(peer) == [[20, 0, 10]]


def test_outcomes_are_cut_to_the_frame_size() -> None:
    peer = Peer().open(512)
    publisher = peer.publisher()
    peer.send(*[f.publish(1, [(number, b"")]) for number in range(200)])
    publisher.confirm([(1, 100)])
    publisher.confirm([(101, 200)], ok=False, code=Code.ACCESS_REFUSED)
    outcomes = values(peer)
    assert [len(each) for each in outcomes] == [62, 38, 49, 49, 2]
    assert [one for each in outcomes for one in each] == [*range(100), *[(n, 16) for n in range(100, 200)]]
    assert (publisher.published, publisher.confirmed, publisher.errored) == (200, 100, 100)


@pytest.mark.parametrize("codec", f.CODECS)
def test_a_sub_entry_is_unpacked_and_confirmed_once(codec: str) -> None:
    peer, messages = Peer().open(), [f.data_message(b"a" * 300), b"raw", b""]
    publisher = peer.publisher()
    (burst,) = peer.send(f.publish(1, [(5, b"first"), (6, f.sub_entry(messages, codec)), (7, b"last")]))
    assert (ids_of(burst), messages_of(burst)) == ([5, 6, 6, 6, 7], [b"first", *messages, b"last"])
    publisher.confirm([(1, 2), (4, 5)])
    assert values(peer) == [[5, 7]]
    publisher.confirm([(3, 3)])
    assert values(peer) == [[6]]


def test_one_refused_message_refuses_its_sub_entry() -> None:
    peer = Peer().open()
    publisher = peer.publisher()
    peer.send(f.publish(1, [(6, f.sub_entry([b"a", b"b"]))]))
    publisher.confirm([(1, 1)], ok=False)
    publisher.confirm([(2, 2)])
    assert values(peer) == [[(6, 15)]]


def test_no_sub_entry_is_cut_across_runs() -> None:
    peer, large = Peer().open(), f.sub_entry([bytes(RUN_BYTES_MAX_DEFAULT // 2)] * 3, "lz4")
    peer.publisher()
    bursts = bursts_of(peer, f.publish(1, [(1, b"m"), (2, large), (3, b"m"), (4, b"m")]))
    assert [count for burst in bursts for _, count, _ in burst.runs] == [1, 3, 2]


def test_the_ids_in_the_burst_of_a_named_publisher_rise() -> None:
    peer = Peer().open()
    peer.publisher(reference="r")
    sent = [[1, 2], [3], [3, 4], [5, 5, 6, 1]]
    bursts = peer.send(*[f.publish(1, [(number, b"m") for number in ids]) for ids in sent])
    assert [ids_of(burst) for burst in bursts] == [[1, 2, 3], [3, 4], [5], [5, 6], [1]]
    assert [burst.first_seq for burst in bursts] == [1, 4, 6, 7, 9]


@pytest.mark.parametrize(
    ("entry", "code"),
    [
        ((bytes(MESSAGE_BYTES_MAX - 99),), None),
        ((f.sub_entry([bytes(MESSAGE_BYTES_MAX)], "zstd"),), None),
        ((f.sub_entry([bytes(MESSAGE_BYTES_MAX + 1)], "zstd"),), 14),
        ((b"m", "v" * STREAM_FILTER_BYTES_MAX), None),
        ((b"m", "v" * (STREAM_FILTER_BYTES_MAX + 1)), 17),
        ((f.raw_sub_entry(1, 1, STREAM_SUB_ENTRY_BYTES_MAX + 1, gzip.compress(ONE)),), 14),
        ((f.raw_sub_entry(1, 1, 99, gzip.compress(ONE)),), None),
        ((f.raw_sub_entry(1, 1, 5, gzip.compress(ONE)[:-1]),), 17),
        ((f.raw_sub_entry(0, 0, 0, b""),), 17),
        ((f.raw_sub_entry(0, 2, 5, ONE),), 17),
        ((f.raw_sub_entry(0, 1, 10, ONE * 2),), 17),
        ((f.raw_sub_entry(0, 1, 4, ONE[:-1]),), 17),
        *[((f.raw_sub_entry(codec, 1, 5, b"damaged"),), 17) for codec in range(1, 8)],
    ],
    ids=range(19),
)
def test_a_bad_entry_is_refused_alone(entry: tuple[Any, ...], code: int | None) -> None:
    peer = Peer().open()
    peer.publisher()
    bursts = bursts_of(peer, f.publish(1, [(1, b"a"), (2, *entry), (3, b"c")]))
    ids = [number for burst in bursts for number in ids_of(burst)]
    assert (ids, values(peer)) == (([1, 3], [[(2, code)]]) if code else ([1, 2, 3], []))


def test_a_message_above_the_setting_is_refused() -> None:
    peer = Peer(message_bytes_max=3).open()
    peer.publisher()
    (burst,) = peer.send(f.publish(1, [(1, b"four"), (2, b"one")]))
    assert (messages_of(burst), values(peer)) == ([b"one"], [[(1, 14)]])


def test_the_records_of_a_sub_entry_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unpacking, "RECORDS_BYTES_MAX", 10_000)
    peer = Peer().open()
    peer.publisher(stream="s" * 255)
    assert peer.send(f.publish(1, [(1, f.sub_entry([b""] * 100))])) == []
    assert values(peer) == [[(1, 14)]]


@pytest.mark.parametrize("codec", list(f.CODECS)[1:])
def test_a_sub_entry_that_understates_its_size_gets_no_more_memory(codec: str) -> None:
    peer, data = Peer().open(), bytes(f.CODECS[codec](bytes(8 << 20)))
    peer.publisher()
    frame = f.publish(1, [(1, f.raw_sub_entry(list(f.CODECS).index(codec), 1, 1000, data))])
    tracemalloc.start()
    try:
        assert peer.send(frame) == []
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak_bytes < 4 * len(frame) + 100_000 and values(peer) == [[(1, 17)]]


def test_decompression_goes_in_steps_and_keeps_the_order(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unpacking, "STEP_BYTES", 100_000)
    peer, entry = Peer().open(), f.sub_entry([bytes(10_000)] * 30, "zstd")
    peer.publisher()
    asked: list[int] = []
    peer.core.may_expand = lambda size_bytes: not asked.append(size_bytes)
    events = peer.send(f.publish(1, [(1, entry), (2, entry)]), f.publish(1, [(3, b"m")]))
    assert events == [] and peer.core.has_backlog
    assert asked == [peer.core.expanded_bytes] and asked[0] > 600_000, "memory is reserved before it is taken"
    assert peer.send(f.delete(9, "s")) == []
    steps = []
    while peer.core.has_backlog:
        steps.append(peer.send())
    *bursts, request = [event for step in steps for event in step]
    assert [ids_of(burst) for burst in bursts] == [[1] * 30, [2] * 30, [3]] and request.stream == "s"
    assert len(steps) >= 6 and peer.core.partial_bytes == 0


def test_batches_wait_packed_and_leave_nothing_unpacked_behind() -> None:
    peer, entry = Peer().open(), f.sub_entry([bytes(500_000)] * 4, "gzip")
    peer.publisher()
    answers = [True, False, False]
    peer.core.may_expand = lambda _: answers.pop(0)
    tracemalloc.start()
    try:
        assert len(peer.send(f.publish(1, [(1, entry), (2, entry)])) + peer.send()) == 1
        kept_bytes = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert peer.core.has_backlog and peer.core.wanted_bytes > 4_000_000 and kept_bytes < 100_000


@pytest.mark.parametrize("messages", [1, 30], ids=["between entries", "within an entry"])
def test_rest_of_a_frame_is_refused_when_its_publisher_ends(
    monkeypatch: pytest.MonkeyPatch, messages: int
) -> None:
    monkeypatch.setattr(unpacking, "STEP_BYTES", 1000)
    peer, entry = Peer().open(), f.sub_entry([bytes(1_000)] * messages, "gzip")
    publisher = peer.publisher()
    peer.send(f.publish(1, [(1, entry), (2, entry), (3, entry)]))
    publisher.fail(AccessRefused("no"))
    while peer.core.has_backlog:
        peer.send()
    errors = [frame.value[1] for frame in peer.take() if frame.key == f.PUBLISH_ERROR]
    assert [number for pairs in errors for number, _ in pairs] == [1, 2, 3]


def test_the_end_of_the_connection_drops_its_backlog(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unpacking, "STEP_BYTES", 1000)
    peer = Peer().open()
    peer.publisher()
    peer.send(f.publish(1, [(1, f.sub_entry([b"m"]))]), f.delete(9, "s"))
    assert peer.core.has_backlog
    peer.core.close_later(AccessRefused("no"), 1000)
    assert (peer.send(), peer.core.has_backlog, peer.core.partial_bytes) == ([], False, 0)


def test_ids_and_references_are_checked_by_the_core() -> None:
    peer = Peer().open()
    peer.publisher(1, "s", "r")
    peer.publisher(2, "other", "r")
    again = f.declare_publisher(1, 1, "t"), f.declare_publisher(2, 3, "s", "r")
    assert (
        peer.send(*again, f.delete_publisher(3, 9), f.publish(9, [(4, b""), (5, f.sub_entry([b""]))])) == []
    )
    *answers, error = peer.take()
    assert ([answer.code for answer in answers], error.value) == ([17, 17, 18], (9, [(4, 18), (5, 18)]))


def test_an_id_can_be_used_again_before_its_deletion_is_answered() -> None:
    peer = Peer().open()
    old = peer.publisher()
    sent = (
        f.publish(1, [(1, b"a")]),
        f.delete_publisher(2, 1),
        f.declare_publisher(3, 1, "t"),
        f.publish(1, [(2, b"")]),
    )
    first, closing, new, second = peer.send(*sent)
    assert (first.channel, closing, second.channel, new.stream) == (old, ChannelClosing(old, None), new, "t")
    old.confirm([(1, 1)])
    old.finish()
    assert peer.codes() == [(f.PUBLISH_CONFIRM, None), (f.DELETE_PUBLISHER, 1)]
    assert peer.core.publishers == {1: new}


def test_a_refused_declaration_refuses_what_was_sent_behind_it() -> None:
    peer = Peer().open()
    publisher, _ = peer.send(f.declare_publisher(5, 1, "s"), f.publish(1, [(7, b"m")]))
    publisher.fail(AccessRefused("no"))
    assert [(frame.code, frame.value) for frame in peer.take()] == [(16, None), (None, (1, [(7, 16)]))]
    assert not peer.core.publishers


def test_a_failure_ends_all_that_the_client_has_of_the_stream() -> None:
    peer = Peer().open()
    failing, sibling, other, reader = (
        peer.publisher(1),
        peer.publisher(2),
        peer.publisher(3, "t"),
        peer.subscription(),
    )
    peer.send(f.publish(1, [(7, b"a"), (8, b"b"), (9, b"c")]))
    failing.confirm([(2, 2)])
    failing.fail(NotFound("gone"))
    assert [frame.value for frame in peer.take()] == [(1, [8]), (1, [(7, 2), (9, 2)]), "s"]
    assert peer.core.take_events() == [ChannelClosed(sibling), ChannelClosed(reader)]
    reader.fail(NotFound("gone"))
    assert (peer.take(), peer.core.publishers, peer.core.subscriptions) == ([], {3: other}, {})
