"""Seeded random input: damaged bytes for the parser, and random frames for the session."""

from collections import Counter
from random import Random

import pytest

from node.errors import AmqpError
from node.message import codec
from node.message.channel_events import Publish
from node.protocols.stomp.wire.frames import VERSIONS
from node.protocols.stomp.wire.messages import message_frames, template_of
from tests.contract.broker import Broker
from tests.protocols.stomp.client import Client, assert_nothing_is_held, frame
from tests.protocols.stomp.connected import connected
from tests.protocols.stomp.frames import Decoder
from tests.sweeps import sweep

DESTINATIONS = ("p", "/queue/q", "/amq/queue/p", "/topic/t", "/exchange/amq.fanout", "/reply-queue/x", "/a/b")
HEADERS = (
    "durable:true", "durable:false", "auto-delete:false", "auto-delete:true", "exclusive:true", "x-queue-name:n",
    "x-max-length:0 x-overflow:reject-publish", "x-queue-type:stream", "x-stream-offset:first", "x-priority:-1",
    "prefetch-count:1", "reply-to:/temp-queue/t", "priority:7", "expiration:1", "user-id:ann", "x-delay:5", "CC:x",
    "requeue:false", "own:a\\cé", "timestamp:1", "persistent:true", "x-expires:50", "transaction:1",
)  # fmt: skip
SPLINTERS = (
    b"\0",
    b"\n",
    b"\r",
    b"\r\n",
    b"\\",
    b":",
    b"/",
    b"\xff",
    b"",
    b"9" * 300,
    b"\ncontent-length:2\n",
)


def random_line(rng: Random, held: list[str]) -> str:
    destination, name = rng.choice(DESTINATIONS), rng.randrange(3)
    mode = rng.choice(("auto", "client", "client-individual"))
    lines = [f"SEND destination:{destination}"] * 4 + [
        f"SEND destination:{destination} transaction:{name}",
        f"SUBSCRIBE id:{rng.randrange(9)} destination:{destination} ack:{mode}",
        f"UNSUBSCRIBE id:{rng.randrange(9)}",
        f"{rng.choice(('BEGIN', 'COMMIT', 'ABORT'))} transaction:{name}",
    ]
    line = (
        f"{rng.choice(('ACK', 'NACK'))} id:{held.pop(0)}"
        if held and rng.random() < 0.3
        else rng.choice(lines)
    )
    return " ".join([line, *rng.sample(HEADERS, rng.choice((0, 0, 1, 2)))])


def damaged(rng: Random, data: bytes) -> bytes:
    at = rng.randrange(len(data))
    return data[:at] + rng.choice(SPLINTERS) + data[at + rng.randrange(3) :]


def parsed(version: str, pieces: list[bytes]) -> list[bytes | str]:
    """The records, and the kinds of all other events."""
    connection = connected(f"accept-version:{version}", body_bytes_max=100)
    results: list[bytes | str] = []
    for event in [event for piece in pieces for event in connection.receive_data(piece, 0)]:
        if isinstance(event, Publish):
            results += codec.split([packed for _, _, packed in event.runs])
        else:
            action = event.method.action
            results.append(action.text if isinstance(action, AmqpError) else type(action).__name__)
    return results


@pytest.mark.parametrize("seed", sweep(range(3), sample=range(1)))
def test_any_bytes_mean_the_same_however_they_are_cut_and_can_be_delivered(seed: int) -> None:
    rng, delivered = Random(seed), 0
    for _ in range(300):
        frames = [frame(random_line(rng, ["a@@1"] * (at > 4)) + " | xy") for at in range(6)]
        data, version = damaged(rng, damaged(rng, b"".join(frames))), rng.choice(VERSIONS)
        step, whole = rng.choice((1, 7, 50)), parsed(version, [data])
        assert parsed(version, [data[at : at + step] for at in range(0, len(data), step)]) == whole
        for record in [each for each in whole if isinstance(each, bytes)]:
            assert codec.are_records(record, 0, 1, len(record))
            template = template_of(rng.choice(VERSIONS), b"s", b"id", needs_ack=True)
            (message,) = message_frames(record, 0, 1, template, 1, is_redelivered=False)
            (decoded,) = Decoder(template.version).feed(message)
            assert record.endswith(decoded.body)
            delivered += 1
    assert delivered > 100


@pytest.mark.parametrize("seed", sweep(range(8), sample=[0]))
def test_random_frames_get_true_receipts_in_order_and_leave_nothing_behind(broker: Broker, seed: int) -> None:
    """Only this test's numbered messages go to the queue `kept`, which nobody consumes until the end."""
    rng, clients = Random(seed), [Client(broker).log_in() for _ in range(3)]
    asked: dict[Client, list[str]] = {}
    acked: Counter[Client] = Counter()
    kept = set()
    for number in map(str, range(400)):
        client = clients[at := rng.randrange(len(clients))]
        ids = [each.headers["ack"] for each in client.frames if "ack" in each.headers]
        held = ids[acked[client] :]
        line = rng.choices((random_line(rng, held), "SEND destination:kept", "DISCONNECT"), (80, 19, 1))[0]
        acked[client] = len(ids) - len(held)
        if not (line.startswith("SEND") and "transaction:" in line) and rng.random() < 0.7:
            kept |= {number} if line.endswith(":kept") else set()
            asked.setdefault(client, []).append(number)
            line += f" receipt:{number}"
        client.link.send(frame(f"{line} | {number}" if line.startswith("SEND") else line))
        if not client.link.is_open or rng.random() < 0.01:
            client.link.hang_up()
            clients[at] = Client(broker).log_in()
        elif rng.random() < 0.2:
            broker.wait(rng.choice((10, 50)))
    broker.wait(1_000)
    confirmed = set()
    for client, numbers in asked.items():
        answered = [each.headers["receipt-id"] for each in client.frames if "receipt-id" in each.headers]
        assert answered == (numbers if client.link.is_open else numbers[: len(answered)])
        confirmed |= kept & {
            each.headers["receipt-id"] for each in client.frames if each.command == "RECEIPT"
        }
    reader = Client(broker).log_in()
    stored = [each.body.decode() for each in reader.say("SUBSCRIBE destination:kept")]
    assert confirmed and confirmed <= set(stored) and len(stored) == len(set(stored))
    for client in (*clients, reader):
        client.link.hang_up()
    broker.wait(300)
    assert_nothing_is_held(broker)
