"""Links read what RabbitMQ withholds from AMQP 0-9-1. A Warren and a mock of the stream port stand in for it."""

import struct
import zlib

import pytest

from node.broker.metadata.records import LinkAction
from node.links.amqp.source import AmqpSource
from node.links.amqp.stream_cursor import StreamCursor
from node.links.budget import SLOTS_MAX
from node.links.ends import Message
from node.links.manager import ManagerOptions
from node.links.rabbitmq.messages import EncodedMessage, stream_message
from node.links.rabbitmq.options import NO_PREVIEW_WARNING
from node.links.rabbitmq.receiver import Receiver
from node.links.rabbitmq.whole_source import Previews
from node.message.properties import AMQP10_ORIGINAL_HEADER, BasicProperties, decode_header
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire import sections
from node.protocols.amqp10.wire.types import Symbol, Ubyte
from tests.links.amqp10.ends import PULL
from tests.links.managed import Site, numbered
from tests.links.pair import Wire
from tests.links.streams import crash, write
from tests.protocols.amqp10.client import Client
from tests.protocols.stream import frames as f

NESTED = BasicProperties(headers={"table": {"a": [1]}, "n": 1}, cluster_id="c", message_id="m")


@pytest.fixture
def site(monkeypatch):
    """The source knows no links, and gives AMQP 0-9-1 no message that begins with z."""
    opened, on_messages, on_peeked = AmqpSource._open, AmqpSource.on_messages, AmqpSource.on_peeked

    def open_as_rabbitmq(source):
        source.is_numbered, source.server = False, {"product": "RabbitMQ", "cluster_name": "rabbit"}
        yield from opened(source)

    def shown(message):
        return not message.body.startswith(b"z")

    monkeypatch.setattr(AmqpSource, "_open", open_as_rabbitmq)
    monkeypatch.setattr(AmqpSource, "on_messages", lambda end, got: on_messages(end, [*filter(shown, got)]))
    monkeypatch.setattr(AmqpSource, "on_peeked", lambda end, got: shown(got) and on_peeked(end, got))
    return Site()


class Port:
    """It has one chunk for each batch, and heeds no credit. Batches that begin with z are compressed."""

    def __init__(self, site, batches, codec="gzip", cluster="rabbit"):
        self.is_down, self.cluster, self.chunks, self.keys, self.bodies = False, cluster, [], [], []
        for batch in batches:
            messages = [f.data_message(body) for body in batch]
            data = f.sub_entry(messages, codec) if batch[0].startswith(b"z") else f.batch(messages)
            self.chunks.append([len(self.bodies), len(batch), data])
            self.bodies += batch
        write(site, *self.bodies)
        dial = site.here.dial

        def dial_by_port(uri, receiver):
            wire = dial(uri, receiver)
            wire.broker = self if uri.port == 5552 else wire.broker
            return wire

        site.here.dial = dial_by_port

    def accept(self, wire, *_, **__):
        return wire

    def disconnect(self, _wire):
        pass

    def receive(self, wire, data):
        while data:
            size, key = struct.unpack_from(">IH", data)
            frame, data = data[: 4 + size], data[4 + size :]
            self.keys.append(key)
            if key not in (f.CREDIT, f.HEARTBEAT, f.TUNE | f.RESPONSE):
                wire.feed([f.encode(key | f.RESPONSE, frame[8:12], f.u16(1), {"cluster_name": self.cluster})])
            if key == f.SASL_AUTHENTICATE:
                wire.feed([f.encode(f.TUNE, 0, 0)])
            if key == f.SUBSCRIBE:
                start = len(self.bodies) - 1 if frame[18] == f.LAST else int.from_bytes(frame[19:27])
                for first, count, entries in self.chunks:
                    head = struct.pack(
                        ">BBHI16xQII8x", 0x50, 0, 1, count, first, zlib.crc32(entries), len(entries)
                    )
                    wire.feed([f.encode(f.DELIVER, frame[12:13], head, entries)] * (first + count > start))


def copy(site, options="", **keys):
    site.shovel(
        src_uri=f"amqp://guest:guest@there?{options}",
        src_consumer_args={"x-stream-offset": 0},
        seconds=9,
        **keys,
    )


PLACES = {
    "first": [[b"z0", b"z1"], [b"a"]],
    "between": [[b"a"], [b"z0", b"z1"], [b"b", b"c"]],
    "last": [[b"a"], [b"z0", b"z1"]],
    "only": [[b"z0"]],
}


@pytest.mark.parametrize(
    ("place", "codec"), list(zip(PLACES, ("gzip", "snappy", "lz4", "zstd"), strict=True))
)
def test_link_stops_at_a_compressed_batch_until_the_stream_port_is_open(site, place, codec):
    port = Port(site, PLACES[place], codec)
    port.is_down = True
    copy(site)
    assert "stream_port=PORT" in site.row["last_error"]
    port.is_down = False
    site.wait(20)
    assert (site.here.bodies("out"), site.row["dropped"]) == (port.bodies, 0)


@pytest.mark.parametrize(
    ("options", "batches"), [("", [[b"a", b"b", b"c"]]), ("skip_stream_gaps=true", PLACES["between"])]
)
def test_stream_port_is_not_dialled_without_need(site, options, batches):
    port = Port(site, batches)
    copy(site, options)
    assert (site.here.bodies("out"), port.keys) == ([b"a", b"b", b"c"], [])


def test_link_of_release_1_0_reports_a_gap_and_goes_on_without_the_port(site, monkeypatch):
    first_place = StreamCursor._first_resume_point
    monkeypatch.setattr(
        StreamCursor, "_first_resume_point", lambda *args: first_place(*args)._replace(stops_at_gaps=None)
    )
    Port(site, PLACES["between"]).is_down = True
    copy(site)
    assert (site.here.bodies("out"), site.row["state"]) == ([b"a", b"b", b"c"], "running")
    assert "offsets 1 to 2" in site.row["last_error"]


def test_retention_needs_no_stream_port(site):
    write(site, *numbered(7), max_length_bytes=3)
    copy(site, "stream_port=0")
    assert (b"".join(site.here.bodies("out")), site.row["last_error"]) == (b"456", "")


def test_link_resumes_within_a_batch_and_holds_only_its_prefetch(site):
    port = Port(site, [[b"z" + each for each in numbered(50)]])
    site.here.queue("out", max_length=30, overflow="reject-publish")
    copy(site, "stream_port=5552", src_prefetch_count=5)
    assert (site.row["pending"], site.row["offset"]) == (5, 30)
    crash(site)
    got = site.here.bodies("out")
    site.wait(3)
    assert got + site.here.bodies("out") == port.bodies


@pytest.mark.parametrize("is_aborted", [False, True])
def test_batch_waits_for_its_room_and_passes_alone_if_it_exceeds_the_budget(site, is_aborted):
    port = Port(site, [[b"z" * 10_000] * 100] * 2)
    site.here.queue("out", max_length=150, overflow="reject-publish")
    budget = site.manager.budget
    site.manager._options, budget._borrow = ManagerOptions("here", held_bytes_max=500_000), lambda _: False
    budget.held_bytes += 1  # of another link
    copy(site, "stream_port=5552", src_prefetch_count=20)
    assert site.here.counts("out")[0] == 0
    budget.held_bytes -= 1
    site.wait(5)
    assert site.here.counts("out")[0] == 150 and budget.held_bytes > 1_000_000
    if is_aborted:
        site.manager.abort()
    else:
        got = site.here.bodies("out")
        site.wait(8)
        assert got + site.here.bodies("out") == port.bodies
    assert budget.held_bytes == 0


def test_another_cluster_gets_no_password(site):
    port = Port(site, PLACES["between"], cluster="other")
    copy(site)
    assert "not the cluster 'rabbit'" in site.row["last_error"] and set(port.keys) == {f.PEER_PROPERTIES}


@pytest.mark.parametrize("claims", [(1, 2, 9), (7, 2, 9), (4, 2, 1 << 31), (0, 2, 4)])
def test_damaged_batch_stops_the_link(site, claims):
    port = Port(site, PLACES["between"])
    port.chunks[1][2] = f.raw_sub_entry(*claims, bytes(4))
    copy(site)
    assert "batch at offset 1 cannot be read" in site.row["last_error"] and site.here.bodies("out") == [b"a"]


def with_subject(subject):
    return sections.Message(properties=sections.Properties(subject=subject), body=sections.data_body(b"twin"))


def fill(site, pairs, **arguments):
    old, client = site.there.queue("in", **arguments), Client()
    conn = site.there.accept(Wire(None, None, None), "amqp10")
    client.connect()
    link = client.begin().sender("/queues/in")
    site.there.receive(conn, client.data_to_send())
    for number in range(pairs):
        link.send(with_subject(f"subject {number}."))
        site.there.receive(conn, client.data_to_send())
        old.publish("in", b"twin", properties=NESTED)


def assert_subjects(got, count):
    assert len(got) == count
    assert all(
        b"subject %d." % at in each.properties.headers[AMQP10_ORIGINAL_HEADER] for at, each in enumerate(got)
    )


def move(site):
    site.shovel(src_uri="amqp://guest:guest@there?keep_amqp10=true", src_prefetch_count=3, seconds=5)


def test_queue_with_both_kinds_of_message_arrives_whole(site):
    fill(site, 5)
    move(site)
    got = site.here.take("out")
    assert_subjects(got[::2], 5)
    assert [each.properties for each in got[1::2]] == [NESTED] * 5
    assert (site.row["doubtful"], site.row["last_error"], site.there.counts("in")[:3]) == (0, "", (0, 0, 1))
    site.control(LinkAction.PAUSE)
    assert site.there.counts("in")[:3] == (0, 0, 0)


def test_stream_is_read_over_amqp10_without_a_stream_port(site):
    fill(site, 5, queue_type="stream")
    copy(site, "keep_amqp10=true", src_prefetch_count=3)
    assert_subjects(site.here.take("out")[::2], 5)


def test_messages_that_crash_the_preview_move_without_it(site, monkeypatch):
    monkeypatch.setattr(
        Receiver, "on_transfers", lambda end, *_: end._fail_with(p.Error("amqp:internal-error"), "")
    )
    site.there.queue("in", *numbered(6))
    move(site)
    assert sorted(site.here.bodies("out")) == numbered(6) and NO_PREVIEW_WARNING in site.row["last_error"]


def test_message_does_not_get_the_subject_of_a_missing_twin():
    previews, message = Previews(), Message(b"", b"", b"", b"twin", 1)
    for subject in "ab":
        previews.add(EncodedMessage(sections.encode_message(with_subject(subject))))
    assert not previews.forget_ambiguous([message, message])
    assert previews.forget_ambiguous([message]) and not previews.complete(message)


def test_stream_entry_of_rabbitmq_3_with_an_id_that_is_not_utf8():
    annotations = {Symbol("x-basic-delivery-mode"): Ubyte(2), Symbol("x-routing-key"): "key"}
    stored = sections.Message(
        annotations=annotations, properties=sections.Properties("??"), body=sections.data_body(b"a")
    )
    message = stream_message(sections.encode_message(stored).replace(b"??", b"\xff\xfe"), b"in", 7)
    expected = BasicProperties(headers={"x-stream-offset": 7}, delivery_mode=2, message_id="\udcff\udcfe")
    assert (message.routing_key, message.body, decode_header(message.header)[1]) == (b"key", b"a", expected)


def test_end_of_a_stream_is_found_without_amqp091_for_a_source_of_amqp10(site, monkeypatch):
    monkeypatch.setattr(AmqpSource, "on_peeked", lambda end, _: end.fail("INTERNAL_ERROR"))
    write(site, b"a", b"b")
    site.shovel(**PULL, seconds=5)
    write(site, b"c")
    site.wait(40)
    assert (site.here.bodies("out"), site.row["backlog"], site.row["last_error"]) == ([b"c"], 0, "")


def test_only_a_few_queues_of_a_node_are_read_twice_at_a_time(site):
    names, most = [f"q{each}" for each in range(3 * SLOTS_MAX)], 0
    for name in names:
        site.there.queue(name, *numbered(40))
        keys = {"src_queue": name, "dest_queue": name, "src_prefetch_count": 20}
        site.shovel(name, src_uri="amqp://guest:guest@there?keep_amqp10=true", seconds=0, **keys)
    for _ in range(8):
        site.network.tick()
        while site.network.step():
            most = max(most, sum(site.there.counts(name)[1] > 0 for name in names))
    assert most == SLOTS_MAX
    assert [site.here.bodies(name) for name in names] == [numbered(40)] * len(names)
