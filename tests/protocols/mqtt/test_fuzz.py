"""Damaged streams raise nothing, and mean the same however they are split into reads."""

from itertools import pairwise
from random import Random

import pytest

from node.protocols.mqtt.connection.events import Acks, Closed, Connect, Disconnect, Publish
from node.protocols.mqtt.records import pack_records, unpack_records
from tests.protocols.mqtt import samples
from tests.protocols.mqtt.transcript import VERSIONS, Transcript, opened
from tests.sweeps import seed_batches


def mutated(random: Random, data: bytes) -> bytes:
    damaged = bytearray(data)
    for _ in range(random.randrange(1, 4)):
        at = random.randrange(len(damaged))
        match random.randrange(4):
            case 0:
                damaged[at] ^= 1 << random.randrange(8)
            case 1:
                damaged[at] = random.choice((0, 1, 0x7F, 0x80, 0xFF))
            case 2:
                del damaged[at : at + random.randrange(1, 4)]
            case _:
                damaged[at:at] = random.randbytes(random.randrange(1, 4))
    return bytes(damaged)


def run(data: bytes, cuts: list[int]) -> tuple[list[object], bytes, int]:
    """The events, with one for each packet; the output; and the size of an incomplete packet."""
    peer = Transcript(packet_bytes_max=1200)
    events = []
    for start, end in pairwise((0, *cuts, len(data))):
        events += (new := peer.send(data[start:end], 1))
        if new and isinstance(new[0], Connect):
            peer.core.accept(is_present=False)
            events += peer.send(b"", 1)
    single: list[object] = []
    for event in events:
        if isinstance(event, Publish):
            packet_ids = event.packet_ids if event.header.qos else [0] * len(event.payloads)
            single += [
                Publish(event.header, [a], [b]) for a, b in zip(event.payloads, packet_ids, strict=True)
            ]
        elif isinstance(event, Acks):
            single += [event._replace(packet_ids=[each]) for each in event.packet_ids]
        else:
            single.append(event)
    output = peer.output()
    peer.decoder.version = peer.core.version
    peer.decoder.feed(output)
    assert peer.core.closing == bool(events and isinstance(events[-1], Closed | Disconnect))
    return single, output, peer.core.partial_bytes


def check(seed: int) -> object:
    """Returns the last event of the damaged stream."""
    random = Random(seed)
    valid = samples.stream(random, random.choice((*VERSIONS, 5)))
    events: list[object] = []
    for data in (valid, mutated(random, valid)):
        whole = run(data, [])
        is_bytewise = len(data) < 200
        cuts = range(1, len(data)) if is_bytewise else sorted(random.sample(range(len(data)), 20))
        assert run(data, list(cuts)) == whole, seed
        events = whole[0]
    subscriber = opened()
    for event in events:
        if isinstance(event, Publish):  # what is accepted can be stored and forwarded
            header, payloads, _ = event
            assert unpack_records(pack_records(header, payloads), 0, 1) == [(header, payloads)], seed
            subscriber.deliver(header, payloads)
            assert [(each.topic, [each.payload]) for each in subscriber.packets()] == [
                (header.topic, payloads)
            ]
    return events[-1] if events else None


def test_valid_streams_are_read_to_their_end() -> None:
    for seed in range(100):
        data = samples.stream(Random(seed), VERSIONS[seed % 3])
        peer = Transcript()
        peer.send(data)
        peer.core.accept(is_present=False)
        assert isinstance(peer.send(b"")[-1], Disconnect), seed


@pytest.mark.parametrize("seeds", seed_batches(quick=400, long=15_000, size=5_000), ids=str)
def test_damaged_streams(seeds: range) -> None:
    endings = [check(seed) for seed in seeds]
    assert len({each.reason for each in endings if isinstance(each, Closed)}) >= 4
    assert any(isinstance(each, Disconnect) for each in endings)
