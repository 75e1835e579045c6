"""Named publishers, stored offsets and readers of chunks, on a node with a replica and on one without."""

from types import SimpleNamespace

import pytest

from node.broker.metadata import changes
from node.broker.queues import commands
from node.broker.queues.legacy import name_limits
from node.broker.queues.streams.commands import Seek, Whence
from node.broker.queues.streams.groups import ANSWER_TIMEOUT_MS
from node.errors import AccessRefused, NotFound, PreconditionFailed
from node.message.channel_events import Publish
from node.message.records import read_record
from node.protocols.amqp091.wire import methods as m
from node.protocols.amqp091.wire.codec import scan
from node.session.channels import streams
from node.session.channels.channel import ClientChannel
from node.session.delivery import local_reader
from node.session.flow_control.accounting import charged_bytes
from tests.session.client import content
from tests.session.delivery.stream_clients import writer
from tests.session.loopback import Loopback
from tests.session.remote_shards import RemoteShards

FIRST = Seek(Whence.FIRST)


@pytest.fixture(params=[Loopback, RemoteShards])
def broker(request):
    return request.param()


class Channel(ClientChannel):
    """On a connection of its own. It notes what it would tell its client."""

    def __init__(self, broker):
        session = broker.frontend._sessions[broker.connect().login().conn]
        wire = SimpleNamespace(number=1, confirm=self._confirmed, fail=self._failed)
        super().__init__(session, wire, None, lambda channel: channel.free(is_awaited=False))
        self.broker, self.outcomes, self.chunk_credit, self.next_seq = broker, self, 0, 1
        self.answers, self.chunks, self.turns, self.result = [], [], [], None

    def call(self, script):
        def note():
            self.result = yield from script

        self.run(note())
        self.broker.run()
        return self.result

    @property
    def stream(self):
        return self.call(streams.find_stream(self, "s"))

    def facts(self, name):
        return self.call(streams.query_stream(self, self.stream, name))

    def declare(self):
        self.call(streams.declare_publisher(self, self.stream, b"p"))
        return self

    def publish(self, *runs, body=b"m"):
        """Each run is a list of ids."""
        packed = [scan(content(1, "s", body) * len(ids), 0, 1 << 20)[0][0][2][0] for ids in runs]
        self.session.charge(charged_bytes(packed))
        self.numbering.begin(self.next_seq, b"".join([each.to_bytes(8) for ids in runs for each in ids]))
        self.handle(Publish(self.wire, packed, self.next_seq))
        self.next_seq += sum(map(len, runs))
        self.broker.run()
        assert not self.broker.frontend.pending_bytes
        answers, self.answers = self.answers, []
        return answers

    def read(self, credit, **options):
        self.chunk_credit = credit
        return self.call(streams.read_chunks(self, "s", "t", FIRST, **options))

    def _confirmed(self, ranges, *, ok=True):
        self.answers += [(*each, ok) for each in ranges]

    def refused(self, first_seq, last_seq, error):
        self.answers.append((first_seq, last_seq, type(error)))

    def _failed(self, error):
        self.result = error

    def write_slices(self, reader, slices):
        self.write(reader, slices[0])
        return [(slices[0], 0, ())]

    def write_records(self, data, offset, piece, *_):
        (reader,) = self.consumers.values()
        assert b"x-stream-offset" not in data
        assert read_record(data, offset)[0].routing_key == "s"
        self.chunk_credit -= 1
        self.chunks.append((piece.first_id - 1, piece.count, reader.time_ms(piece)))

    def request_activation(self, reader, *, is_active):
        self.turns.append(is_active)

    def _subject(self):
        return "s"


def test_duplicates_are_confirmed_and_the_last_id_is_queried(broker):
    writer(broker)
    first, second = Channel(broker).declare(), Channel(broker).declare()
    assert first.publish([1, 2], [5, 5]) == [(1, 4, True)]
    assert second.publish([5, 5, 6]) == [(1, 3, True)]
    assert first.facts(b"p")[:4] == (0, 5, None, 6)


def test_a_large_burst_is_cut_between_its_runs(broker):
    writer(broker)
    channel = Channel(broker).declare()
    assert channel.publish([1, 1], [2, 2], body=bytes(100_000)) == [(1, 2, True), (3, 4, True)]
    assert channel.facts(b"p")[:4] == (0, 4, None, 2)


def test_after_a_refusal_no_id_is_taken_until_the_publisher_is_declared_again(broker):
    writer(broker)
    channel = Channel(broker).declare()
    for pattern, answer in (("", AccessRefused), (".*", PreconditionFailed)):
        broker.submit(0, changes.set_permissions(0, "guest", "/", ".*", pattern, ".*"))
        broker.run()
        seq = channel.next_seq
        assert channel.publish([seq]) == [(seq, seq, answer)]
    assert channel.declare().publish([1, 2]) == [(3, 4, True)]
    assert channel.facts(b"p").end == 2


@pytest.mark.parametrize(("is_declared_again", "answer"), [(False, NotFound), (True, False)])
def test_nothing_is_confirmed_for_a_deleted_stream(broker, is_declared_again, answer):
    client = writer(broker)
    channel = Channel(broker).declare()
    client.call(m.QueueDelete(queue="s"), m.QueueDeleteOk)
    if is_declared_again:
        writer(broker)
    assert channel.publish([1]) == [(1, 1, answer)]


def test_a_query_sees_a_store_that_is_not_applied_yet_and_a_refusal_is_logged(broker, monkeypatch):
    monkeypatch.setattr(name_limits, "has_room_for_offset", lambda _stream, name, _version: name == b"a")
    writer(broker)
    channel, lines = Channel(broker), []
    monkeypatch.setattr(type(channel.session), "log", lambda _session, line: lines.append(line))
    stream = channel.stream
    for name, offset in ((b"a", 7), (b"a", 2**64 - 1), (b"", 1), (b"b", 1)):
        streams.store_last_offset(channel.session, stream, name, offset)
    assert broker.frontend.pending_bytes
    assert channel.call(streams.query_stream(channel, stream, b"a")).last_offset == 7
    assert ["is not stored" in line for line in lines] == [True] * 3
    assert not broker.frontend.pending_bytes


def test_each_credit_brings_one_run_with_its_time(broker):
    client, times = writer(broker), []
    for count in (3, 1, 2):
        times.append(broker.now_ms())
        client.publish("s", *[b"m"] * count)
        broker.tick(700)
    channel = Channel(broker)
    reader = channel.read(2)
    assert (channel.chunks, reader.last_offset) == ([(0, 3, times[0]), (3, 1, times[1])], 5)
    channel.chunk_credit = 5
    reader.flush()
    broker.tick(100)
    assert channel.chunks[2:] == [(4, 2, times[2])]
    assert broker.machines[reader.group]._queues[reader.uid].unacked_count == 0


def test_the_window_grows_with_the_chunks_and_the_reader_gets_all(broker, monkeypatch):
    monkeypatch.setattr(commands, "NO_ACK_WINDOW", 4)
    monkeypatch.setattr(local_reader, "has_ample_retention", lambda _settings: False)
    client = writer(broker)
    for _ in range(5):
        client.publish("s", *[b"m"] * 10)
    channel = Channel(broker)
    channel.read(99)
    assert [count for _, count, _ in channel.chunks] == [4, 6, 10, 10, 10, 10]


def test_a_chunk_has_only_messages_that_match_the_filter(broker):
    client = writer(broker)
    for run in ("bb", "babaab", "a"):
        for_each = [content(1, "s", b"m", headers={"x-stream-filter-value": value}) for value in run]
        client.write(b"".join(for_each))
    channel = Channel(broker)
    channel.read(9, values=[b"a"])
    assert [chunk[:2] for chunk in channel.chunks] == [(3, 1), (5, 2), (8, 1)]


def test_a_member_forgets_what_it_had_not_sent_when_its_turn_ends(broker):
    client = writer(broker, 2)
    client.publish("s", b"m")
    old, new = Channel(broker), Channel(broker)
    reader = old.read(1, group=b"g", partition=1)
    reader.answer_activation()
    broker.run()
    new.read(9, group=b"g", partition=1)
    old.chunk_credit = 9
    reader.flush()
    assert (old.turns, new.turns, len(old.chunks), reader.is_active) == ([True, False], [], 1, False)
    reader.answer_activation()
    broker.run()
    assert new.turns == [True]
    broker.tick(ANSWER_TIMEOUT_MS)
    assert (new.consumers, old.turns) == ({}, [True, False, True])
    reader.answer_activation(Seek(Whence.OFFSET, 1))
    broker.run()
    assert [chunk[:2] for chunk in old.chunks] == [(0, 2), (1, 1), (2, 1)]
    assert "another rule" in Channel(broker).read(1, group=b"g").text
