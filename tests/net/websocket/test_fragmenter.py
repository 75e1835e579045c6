"""However the frames of a client are split into reads, the library gets the same bytes, and holds none back."""

import random

import pytest
from websockets.frames import Frame, Opcode
from websockets.protocol import Protocol, Side

from node.net.websocket.transport import Fragmenter
from tests.sweeps import sweep

SIZES = (0, 1, 5, 125, 126, 127, 1000, 65535, 65536, 70001)


@pytest.mark.parametrize("seed", sweep(range(30), sample=range(10)))
def test_any_split_gives_the_same_payloads_and_pings(seed: int) -> None:
    rng, stream, sent, pings, is_inside = random.Random(seed), b"", b"", [], False
    for _ in range(12):
        if rng.random() < 0.3:
            pings.append(rng.randbytes(rng.choice((0, 3, 125))))
            stream += Frame(Opcode.PING, pings[-1]).serialize(mask=True)
        payload, is_last = rng.randbytes(rng.choice(SIZES)), rng.random() < 0.6
        stream += Frame(Opcode.CONT if is_inside else Opcode.BINARY, payload, is_last).serialize(mask=True)
        sent, is_inside = sent + payload, not is_last
    fragmenter, server, start = Fragmenter(), Protocol(Side.SERVER, max_size=None), 0
    while start < len(stream):
        end = start + rng.choice((1, 1, 2, 3, 7, 130, 999) if seed % 2 else (1, 2, 5000, 100_000))
        server.receive_data(fragmenter.cut(stream[start:end]))
        assert (server.parser_exc, len(server.reader.buffer)) == (None, 0)
        start = end
    frames = [frame for frame in server.events_received() if isinstance(frame, Frame)]
    assert b"".join(frame.data for frame in frames if frame.opcode is not Opcode.PING) == sent
    assert [frame.data for frame in frames if frame.opcode is Opcode.PING] == pings


@pytest.mark.parametrize(
    "start",
    [
        b"\x82\x7e\x01\x00",  # no mask
        b"\x89\xfe\x01\x00mask.",  # a long ping
        b"\xc2\xfe\x01\x00mask.",  # a reserved bit
        b"\x83\xfe\x01\x00mask.",  # an unknown opcode
        b"\x80\xfe\x01\x00mask.",  # a continuation of nothing
    ],
)
def test_bad_frame_is_refused_before_it_is_whole(start: bytes) -> None:
    server = Protocol(Side.SERVER, max_size=None)
    server.receive_data(Fragmenter().cut(start))
    assert server.close_sent is not None and server.close_sent.code == 1002
