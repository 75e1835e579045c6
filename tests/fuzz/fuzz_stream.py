"""Fuzz: no bytes raise anything out of a connection of the stream protocol, and all that it sends is well-formed.

With atheris: `python -m tests.fuzz.fuzz_stream [libFuzzer options]`. Without it the same entry runs on valid frames
that were damaged; `test_fuzz_stream.py` runs some of these each time.
"""

import sys
from typing import Any

from node.connection.lifecycle import ENDING_STATES, ConnectionClosed, ConnectionClosing, Login
from node.errors import NotFound
from node.message.channel_events import ChannelClosed, ChannelClosing, Publish, Request
from node.message.codec import are_records
from node.protocols.stream.connection.connection import Connection
from node.protocols.stream.connection.events import EntryRefused, RenewLogin
from node.protocols.stream.connection.publisher import Publisher
from node.protocols.stream.connection.subscription import Subscription
from node.protocols.stream.options import StreamOptions
from node.protocols.stream.wire import requests
from node.protocols.stream.wire.codes import Code
from tests.protocols.amqp10.wire.random_messages import Generator
from tests.protocols.stream import frames as f

FRAME_MAX = 8192
OPTIONS = StreamOptions(frame_max=FRAME_MAX, message_bytes_max=2000)
GREETING = f.login_frames(heartbeat_s=10) + f.declare_publisher(5, 0, "s", "r") + f.subscribe(6, 0, "s")
CUT = b"<cut>"
"""Where an input holds these bytes, it is handed over in two pieces, and time passes."""
TICK_MS = 5_000


def one_input(data: bytes) -> None:
    """Feed one input, in its pieces, to a connection with a session that answers."""
    connection, decoder, now_ms = Connection(OPTIONS, 0), f.Decoder(FRAME_MAX), 0
    for piece in data.split(CUT):
        now_ms += 100
        events = connection.receive_data(piece, now_ms)
        while events or connection.has_backlog:
            for event in events:
                answer(connection, event)
            events = connection.take_events() + connection.receive_data(b"", now_ms)
        assert connection.held_bytes >= 0
        decoder.frame_max = connection.frame_max
        decoder.feed(b"".join(connection.data_to_send()))
    if connection.heartbeat_s > 10 or (not connection.heartbeat_s and connection.state not in ENDING_STATES):
        connection.lose()
    for later_ms in range(TICK_MS, TICK_MS * 20, TICK_MS):
        connection.tick(now_ms + later_ms)
    assert connection.closing, "a dead connection stays for ever"
    assert not (connection.publishers or connection.subscriptions or connection.held_bytes)
    assert not connection.partial_bytes


def answer(connection: Connection, event: Any) -> None:
    """A session that knows only the stream "s"."""
    match event:
        case Login():
            connection.accept_login()
        case requests.Open():
            connection.accept_open("host", 5552)
        case RenewLogin():
            connection.answer_renewal(event, None)
        case Publisher() | Subscription():
            event.accept() if event.stream == "s" else event.fail(NotFound("no such stream"))
        case Publish():
            store(connection, event)
        case Request(method=EntryRefused()):
            event.channel.fail(event.method.error)
        case Request():
            event.channel.send_consumer_update(event.channel.credit % 2 == 0)
        case ChannelClosing():
            event.channel.finish()
        case ConnectionClosing():
            connection.finish()
        case requests.Metadata():
            connection.answer_metadata(event, "host", 5552, dict.fromkeys(event.streams, Code.OK))
        case requests.StoreOffset() | ChannelClosed() | ConnectionClosed():
            pass
        case _:
            connection.answer(event, Code.NO_STREAM)


def store(connection: Connection, burst: Publish) -> None:
    """Confirm a burst, or sometimes end its publisher, and deliver it to each subscription."""
    total = sum(count for _, count, _ in burst.runs)
    assert total and 8 * total == len(burst.details)
    for _, count, packed in burst.runs:
        assert are_records(packed, 0, count, len(packed))
        for subscription in list(connection.subscriptions.values()):
            subscription.send_chunks(
                subscription.build_chunks([packed], 0, count), first_offset=burst.first_seq, time_ms=0
            )
    if total == 7:
        burst.channel.fail(NotFound("deleted"))
    else:
        burst.channel.confirm([(burst.first_seq, burst.first_seq + total - 1)], ok=total % 3 > 0)


def random_input(rng: Generator) -> bytes:
    """Frames, most of them right, some damaged."""
    parts = [GREETING if rng.random() < 0.9 else rng.damaged(GREETING)]
    for _ in range(rng.randrange(30)):
        frame = random_frame(rng)
        if rng.random() < 0.05:
            content = rng.damaged(frame[4:])
            frame = f.u32(len(content)) + content if rng.random() < 0.9 else rng.damaged(frame)
        parts.append(frame)
    data = bytearray(b"".join(parts))
    for _ in range(rng.randrange(5)):
        at = rng.randrange(len(data) + 1)
        data[at:at] = CUT
    return bytes(data)


def random_frame(rng: Generator) -> bytes:
    number, stream = rng.choice((0, 0, 0, 1)), rng.choice(("s", "s", "s", "t", "t" * 256))
    if rng.random() < 0.4:
        return f.publish(number, [random_entry(rng) for _ in range(rng.randrange(4))])
    start = rng.choice((f.FIRST, f.NEXT, (f.OFFSET, 7), (f.TIMESTAMP, -7)))
    frames = (
        f.declare_publisher(1, number, stream, rng.choice(("", "r"))),
        f.delete_publisher(1, number),
        f.subscribe(1, number, stream, start, rng.randrange(3), {"name": stream}),
        f.unsubscribe(1, number),
        f.credit(number, rng.randrange(3)),
        f.consumer_update_response(256 * rng.randrange(3), start),
        f.store_offset("r", "s", 7),
        f.query_offset(1, "r", stream),
        f.resolve_offset_spec(1, stream, start),
        f.metadata(1, [stream, "u"]),
        f.create_super_stream(1, "x", [stream], ["0"], {"max-age": "1s"}),
        f.route(1, stream, "x"),
        f.stream_stats(1, stream),
        f.exchange_command_versions(1, rng.randrange(4)),
        f.authenticate(1, "", "token"),
        f.encode(f.HEARTBEAT),
    )
    return f.close(1) if rng.random() < 0.02 else rng.choice(frames)


def random_entry(rng: Generator) -> tuple[Any, ...]:
    messages = [rng.choice((b"".join(rng.message()), f.data_message(b"m"), b"raw")) for _ in range(2)]
    codec = rng.choice(list(f.CODECS))
    data = bytes(f.CODECS[codec](f.batch(messages)))
    damaged = f.raw_sub_entry(list(f.CODECS).index(codec), 2, len(f.batch(messages)), rng.damaged(data))
    content = rng.choice((messages[0], messages[0], f.sub_entry(messages, codec), damaged))
    return rng.randrange(9), content, *rng.choice(((), (), (None,), ("v",)))


def run(seed: int) -> None:
    one_input(random_input(Generator(seed)))


def main() -> None:
    """Fuzz until stopped, or as many seeds as the first argument says."""
    try:
        import atheris  # type: ignore[import-untyped]  # publishes no types
    except ImportError:
        for seed in range(int(sys.argv[1]) if len(sys.argv) > 1 else 10_000):
            try:
                run(seed)
            except Exception:
                print(f"seed {seed}")
                raise
        return
    atheris.instrument_all()
    atheris.Setup(sys.argv, lambda data: one_input(GREETING + data))
    atheris.Fuzz()


if __name__ == "__main__":
    main()
