"""The order of a stream's reads and of the turns that its frames make due."""

import asyncio
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from cluster.replication.envelope import Batch, Envelope
from cluster.transport.codec import to_bytes
from cluster.transport.servicer import LONE_BYTES_MAX
from cluster.wire import peer_pb2 as pb
from tests.cluster.transport.test_network import pair, until


@pytest.mark.parametrize(
    ("size", "expected"), [(1, ["read", "turn", "read"]), (LONE_BYTES_MAX, ["read", "read", "turn"])]
)
def test_the_turn_of_a_small_frame_goes_before_the_next_read(
    monkeypatch: pytest.MonkeyPatch, size: int, expected: list[str]
) -> None:
    steps: list[str] = []
    frames = [None, to_bytes(Envelope(1, 11, 22, batches=[Batch(1, bytes(size))]))]

    async def read() -> bytes | None:
        steps.append("read")
        return frames.pop()

    def receive(_: Envelope) -> bool:
        asyncio.get_running_loop().call_soon(steps.append, "turn")
        return True

    async def run() -> None:
        async with pair() as (one, two):
            await until(lambda: bool(one.ups))
            servicer = two.network._server._servicer
            hello = pb.Hello(node=1, boot=11, target=2, lane=pb.LANE_BULK)
            monkeypatch.setattr(servicer, "_read_hello", lambda _: asyncio.sleep(0, hello))
            monkeypatch.setattr(servicer, "_greeted", lambda *_: nullcontext(enter_result=True))
            monkeypatch.setattr(servicer, "_receive", receive)
            await servicer.exchange(None, SimpleNamespace(read=read))

    asyncio.run(run())
    assert steps == expected
