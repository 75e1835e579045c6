"""A link must outlive whatever ends a stream: without it the peer is cut off until the process restarts."""

import asyncio

import grpc
import pytest

from cluster.raft.rpc import AppendEntries, Heartbeat
from cluster.replication.envelope import Envelope
from cluster.replication.version import FLOOR
from cluster.transport import codec
from cluster.transport.authentication import (
    ANSWER_KEY,
    CHALLENGE_KEY,
    CLAIM_KEY,
    PROOF_KEY,
    PeerAuthenticator,
)
from cluster.transport.hello import SERVICE, STREAM_METHOD, LocalIdentity
from cluster.transport.peer_connection import ConnectionEvents, PeerConnection
from cluster.types import Entry
from cluster.wire import peer_pb2 as pb
from tests.cluster.transport.caller import SECRET
from tests.cluster.transport.ends import pair
from tests.net.loops import until


class Peer:
    """Answers the hello; ends the first streams with a status of its choice."""

    def __init__(self, status: grpc.StatusCode | None) -> None:
        self.status = status
        self.streams = 0
        self.gate = PeerAuthenticator(SECRET, 2)

    async def exchange(
        self, _requests: object, context: grpc.aio.ServicerContext[bytes, pb.HelloReply]
    ) -> None:
        headers = dict(context.invocation_metadata() or ())
        if CLAIM_KEY not in headers:
            context.set_trailing_metadata(((CHALLENGE_KEY, self.gate.challenge(context.peer())),))
            return
        admission = self.gate.admit(context.peer(), headers[CLAIM_KEY], headers[PROOF_KEY])  # type: ignore[arg-type]
        assert admission is not None
        await context.send_initial_metadata(((ANSWER_KEY, admission.answer), (PROOF_KEY, admission.proof)))
        await context.read()
        self.streams += 1
        number = self.streams
        await context.write(pb.HelloReply(node=2, boot=number // 3 + 1, version=FLOOR))
        await asyncio.sleep(0.1)
        if number <= 2 and self.status is not None:
            await context.abort(self.status, "enough")
        while await context.read() is not grpc.aio.EOF:
            pass


async def life_of_a_link(status: grpc.StatusCode | None, ups_wanted: int) -> PeerConnection:
    server = grpc.aio.server()
    exchange: grpc.RpcMethodHandler[bytes, pb.HelloReply] = grpc.stream_stream_rpc_method_handler(
        Peer(status).exchange, response_serializer=pb.HelloReply.SerializeToString
    )
    server.add_generic_rpc_handlers(
        (grpc.method_handlers_generic_handler(SERVICE, {STREAM_METHOD: exchange}),)
    )
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    ups: list[int] = []
    events = ConnectionEvents(lambda _node, boot, *_: ups.append(boot), lambda _node, _refused: None)
    connection = PeerConnection(LocalIdentity("c", 1, 1, secret=SECRET), 2, "127.0.0.1", port, events)
    connection.start()
    try:
        async with asyncio.timeout(30):
            while len(ups) < ups_wanted:
                connection.send(Envelope(1, 1, 0, [(0, Heartbeat(1, 2, 1, 1))]))
                await asyncio.sleep(0.01)
    finally:
        await connection.close()
        await server.stop(None)
    return connection


@pytest.mark.parametrize("status", [grpc.StatusCode.CANCELLED, grpc.StatusCode.INTERNAL])
def test_a_stream_that_the_peer_ends_is_opened_again(status: grpc.StatusCode) -> None:
    """A status of CANCELLED looks like the cancellation of the own task, and is none."""
    asyncio.run(life_of_a_link(status, ups_wanted=2))


def test_an_envelope_that_cannot_be_sent_does_not_end_the_link(monkeypatch: pytest.MonkeyPatch) -> None:
    """One that has no form on the wire is a fault of this program; the ones after it still have to go."""
    failed: list[bool] = []

    def to_bytes(envelope: Envelope) -> bytes:
        if not failed:
            failed.append(True)
            raise ValueError("out of range")
        return codec.to_bytes(envelope)

    monkeypatch.setattr("cluster.transport.bulk_lane.to_bytes", to_bytes)
    asyncio.run(life_of_a_link(None, ups_wanted=2))


def test_a_commit_index_does_not_overtake_the_entries_before_it() -> None:
    """An append without entries depends on the ones before it; alone it would be rejected."""

    async def run() -> None:
        async with pair() as (one, two):
            await until(lambda: bool(one.ups))
            data = b"x" * (4 << 20)
            for index in range(1, 9):
                append = AppendEntries(1, 2, 1, index - 1, 1, 0, (Entry(index, 1, 1, 0, data),))
                assert one.network.send({2: Envelope(1, 11, 22, [(1, append)])})
            assert one.network.send({2: Envelope(1, 11, 22, [(1, AppendEntries(1, 2, 1, 8, 1, 8))])})
            await until(lambda: sum(len(envelope.messages) for envelope in two.received) == 9)
            appends = [message for envelope in two.received for _, message in envelope.messages]
            assert [message.prev_log_index for message in appends] == list(range(9))  # type: ignore[union-attr]

    asyncio.run(run())


def test_a_link_that_closes_during_a_write_leaves_no_task() -> None:
    async def run() -> None:
        async with pair() as (one, _):
            await until(lambda: bool(one.ups))
            append = AppendEntries(1, 2, 1, 0, 1, 0, (Entry(1, 1, 1, 0, bytes(16 << 20)),))
            assert one.network.send({2: Envelope(1, 11, 22, [(1, append)])})
            await asyncio.sleep(0)
        await until(lambda: len(asyncio.all_tasks()) == 1)

    asyncio.run(run())
