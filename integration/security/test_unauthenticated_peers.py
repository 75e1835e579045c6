"""Who reaches the cluster port without the cluster's secret gets nothing, changes nothing and ends nothing."""

import asyncio
import contextlib
import os
import socket
import subprocess
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path

import grpc
import pytest

from cluster.raft.rpc import TimeoutNow
from cluster.replication.envelope import Batch, Envelope, Expect
from cluster.transport.authentication import (
    ANSWER_KEY,
    CHALLENGE_KEY,
    CLAIM_KEY,
    PROOF_KEY,
    Claim,
    make_claim,
    prove_call,
)
from cluster.transport.codec import to_bytes
from cluster.transport.hello import BULK, CONTROL, DISCOVERY, PROTOCOL_VERSION, LocalIdentity, hello_frame
from cluster.wire import peer_pb2 as pb
from integration.harness import ANSWER_S_MAX, HOST, SECRET, Cluster, Node, wait_for
from integration.nothing_lost import connected
from node.broker.version import NEWEST
from tests.cluster.transport.caller import PATH, Call, call_with, challenge, proved_call

FORMATION = "test of n1,n2,n3, 16 shards, 3 replicas"
HELLOS = [
    hello_frame(LocalIdentity(cluster, 2, 1 << 40, lambda: 1 << 62, secret=b""), 1, lane).SerializeToString()
    for cluster in ("", FORMATION)
    for lane in (CONTROL, BULK)
]
"""What once was enough to be taken for node n2."""
Way = Callable[[grpc.aio.Channel], Awaitable[object]]


async def response_bytes(call: grpc.aio.StreamStreamCall[bytes, bytes], *frames: bytes) -> bytes:
    """All bytes that a node gives to a caller: messages, headers, and the text of its status."""
    said: list[bytes] = []
    with contextlib.suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):
        for frame in frames:
            await call.write(frame)
        while isinstance(answer := await call.read(), bytes):
            said.append(answer)
    for headers in (await call.initial_metadata(), await call.trailing_metadata()):
        said += [value if isinstance(value, bytes) else value.encode() for _, value in headers or ()]
    return b"".join([*said, (await call.details() or "").encode()])


def unauthenticated_calls() -> list[Way]:
    """Ways to call without the secret."""

    async def bare(channel: grpc.aio.Channel) -> bytes:
        return await response_bytes(channel.stream_stream(PATH)(), *HELLOS)

    async def guessed(channel: grpc.aio.Channel, secret: bytes) -> bytes:
        call = await proved_call(channel, node=2, target=1, lane=CONTROL, secret=secret)
        return await response_bytes(call, *HELLOS)

    async def echoed(channel: grpc.aio.Channel) -> bytes:
        given = await challenge(channel)
        return await response_bytes(call_with(channel, Claim(2, 1, CONTROL, given).encode(), given), *HELLOS)

    async def on_another_connection(channel: grpc.aio.Channel) -> bytes:
        given, claim = await challenge(channel), make_claim(2, 1, CONTROL)
        return await response_bytes(call_with(channel, claim, prove_call(b"", given, claim)), *HELLOS)

    async def unasked(channel: grpc.aio.Channel) -> bytes:
        return await response_bytes(call_with(channel, make_claim(2, 1, CONTROL), bytes(32)), *HELLOS)

    async def huge(channel: grpc.aio.Channel) -> bytes:
        return await response_bytes(call_with(channel, bytes(1 << 20), bytes(1 << 20)), *HELLOS)

    async def flood(channel: grpc.aio.Channel) -> bytes:
        return await response_bytes(channel.stream_stream(PATH)(), *[bytes(1 << 20)] * 64)

    async def other_method(channel: grpc.aio.Channel) -> bytes:
        return await response_bytes(channel.stream_stream("/grpc.reflection.v1.ServerReflection/Info")(), b"")

    return [
        bare,
        lambda channel: guessed(channel, b""),
        lambda channel: guessed(channel, b"guest"),
        echoed,
        on_another_connection,
        unasked,
        huge,
        flood,
        other_method,
    ]


def garbage_inputs() -> list[bytes]:
    """What is no call at all."""
    preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    return [
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
        b"AMQP\0\0\x09\x01",
        os.urandom(1 << 16),
        preface + os.urandom(1 << 16),
        preface + b"\xff\xff\xff\x00\x00\x00\x00\x00\x01" + bytes(1 << 16),
    ]


def test_an_unauthenticated_peer_gets_nothing_in_any_way(cluster: Cluster) -> None:
    """Fourteen ways; meanwhile and afterwards the cluster serves, with the nodes that it had."""
    target = cluster.nodes[0]

    async def run() -> None:
        for way in unauthenticated_calls():
            async with grpc.aio.insecure_channel(f"{HOST}:{target.cluster}") as channel:
                said = await way(channel)
                assert isinstance(said, bytes)
                assert b"test" not in said and b"n1" not in said, way

    asyncio.run(run())
    for data in garbage_inputs():
        with (
            socket.create_connection((HOST, target.cluster), timeout=ANSWER_S_MAX) as untrusted,
            contextlib.suppress(ConnectionError),
        ):
            untrusted.sendall(data)
            while untrusted.recv(4096):
                pass
    assert target.is_running
    members = sorted((each["name"], each["is_up"]) for each in target.status()["members"])
    assert members == [(node.name, True) for node in cluster.members]
    with connected(target) as channel:
        channel.queue_declare("undisturbed", durable=True)
        channel.confirm_delivery()
        channel.basic_publish("", "undisturbed", b"x")
        channel.queue_delete("undisturbed")
    assert "rejected an unauthenticated peer at ipv4:127.0.0.1:" in target.log()


class Impostor:
    """Answers at the address of a node that is down, and passes what it receives on to the node that calls."""

    def __init__(self, caller: Node) -> None:
        self.channel = grpc.aio.insecure_channel(f"{HOST}:{caller.cluster}")
        self.gained: list[bytes] = []
        self.frames = 0

    async def exchange(self, _requests: object, context: grpc.aio.ServicerContext[bytes, bytes]) -> None:
        headers = dict(context.invocation_metadata() or ())
        if CLAIM_KEY not in headers:
            context.set_trailing_metadata(((CHALLENGE_KEY, await challenge(self.channel)),))
            return
        claim, proof = headers[CLAIM_KEY], headers[PROOF_KEY]
        assert isinstance(claim, bytes) and isinstance(proof, bytes)
        call = call_with(self.channel, claim, proof)
        given = dict(await call.initial_metadata())
        await context.send_initial_metadata(((ANSWER_KEY, given[ANSWER_KEY]), (PROOF_KEY, given[PROOF_KEY])))
        reflected = pb.Frame.FromString(HELLOS[0])
        reflected.hello.node, reflected.hello.target, reflected.hello.lane, _ = Claim._make(
            (int.from_bytes(claim[:4]), int.from_bytes(claim[4:8]), claim[8], b"")
        )
        self.gained.append(await response_bytes(call, reflected.SerializeToString()))
        if isinstance(await context.read(), bytes):
            self.frames += 1

    async def listen(self, port: int) -> grpc.aio.Server:
        server = grpc.aio.server()
        service, method = PATH[1:].split("/")
        handler = grpc.stream_stream_rpc_method_handler(self.exchange)
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, {method: handler}),))
        server.add_insecure_port(f"{HOST}:{port}")
        await server.start()
        return server


def test_an_impostor_at_the_address_of_a_node_gains_nothing(cluster: Cluster) -> None:
    """A container that was given the address of one that died: sending a node's proofs back to it opens nothing."""
    caller, dead = cluster.nodes[0], cluster.nodes[1]
    dead.kill()

    async def run() -> Impostor:
        impostor = Impostor(caller)
        server = await impostor.listen(dead.cluster)
        async with asyncio.timeout(ANSWER_S_MAX):
            # Until the caller has seen through it: if the impostor left earlier, the cause would be a reset.
            while len(impostor.gained) < 2 or "is node 1: correct the addresses in peers" not in caller.log():
                await asyncio.sleep(0.05)
        await server.stop(None)
        await impostor.channel.close()
        return impostor

    try:
        impostor = asyncio.run(run())
        assert impostor.frames == 0
        assert not any(b"test" in said for said in impostor.gained)
    finally:
        cluster.restart(dead)
    assert wait_for(lambda: all(member["is_up"] for member in caller.status()["members"]), ANSWER_S_MAX)


@pytest.mark.long
def test_a_node_without_the_secret_says_what_to_do(tmp_path: Path) -> None:
    """One has none, one has another: the cluster goes on with two, and the third comes in with the right one."""
    with Cluster(tmp_path) as cluster:
        third = cluster.nodes[2]
        third.stop()
        settings = third.file.read_text()
        lines = [line for line in settings.splitlines() if not line.startswith("cluster_secret")]
        third.file.write_text("\n".join(lines))
        ended = subprocess.run(
            [sys.executable, "-P", "-m", "node", "serve", "--config", str(third.file)],
            capture_output=True,
            text=True,
            timeout=ANSWER_S_MAX,
        )
        assert ended.returncode == 2
        assert ended.stderr.startswith(
            "warren: cluster_secret: a cluster of several nodes needs a secret: make"
        )
        assert ended.stderr.count("\n") == 1

        third.file.write_text("\n".join([*lines, 'cluster_secret = "the-secret-of-another"']))
        third.start()
        wanted = "has another cluster_secret than this node: give the same one to every node"
        assert wait_for(lambda: third.log().count(wanted) == 2, ANSWER_S_MAX), third.log()
        assert "rejected an unauthenticated peer at ipv4:127.0.0.1:" in cluster.nodes[0].log()
        third.stop()

        third.file.write_text(settings)
        cluster.restart(third)


def test_peer_protocol_errors_crash_no_node(cluster: Cluster) -> None:
    """It knows the secret: its stream ends, a line says why, and the node goes on."""
    target = cluster.nodes[0]
    frames = {
        "there is no shard 2000": to_bytes(Envelope(2, 1, 0, [(2000, TimeoutNow(2, 1, 1))])),
        "a batch without a header": to_bytes(Envelope(2, 1, 0, batches=[Batch(0, b"")])),
        "group 1048576 is not the transient group of node 2": to_bytes(
            Envelope(2, 1, 0, expects=[Expect(1 << 20, 1, 1, 1)])
        ),
        "a message of a kind that this version does not know": pb.Frame(
            envelope={"messages": [{}]}
        ).SerializeToString(),
        "bytes that are no frame": b"\xff" * 100,
    }

    async def greet(
        channel: grpc.aio.Channel, known: pb.HelloReply, lane: pb.Lane
    ) -> tuple[Call, pb.HelloReply]:
        call = await proved_call(channel, node=2, target=1, lane=lane, secret=SECRET.encode())
        frame = pb.Frame(
            hello={"cluster": FORMATION, "protocol": PROTOCOL_VERSION, "node": 2, "target": 1, "lane": lane}
        )
        frame.hello.boot, frame.hello.mark = known.remembered_boot, known.remembered_mark + 1000
        frame.hello.cluster_id, frame.hello.version = known.cluster_id, NEWEST
        await call.write(frame.SerializeToString())
        answer = await call.read()
        assert isinstance(answer, bytes)
        return call, pb.HelloReply.FromString(answer)

    async def run() -> None:
        async with grpc.aio.insecure_channel(f"{HOST}:{target.cluster}") as channel:
            _, known = await greet(channel, pb.HelloReply(), DISCOVERY)
            for frame in frames.values():
                call, answer = await greet(channel, known, BULK)
                assert not answer.rejection
                await call.write(frame)
                assert await call.read() is grpc.aio.EOF

    asyncio.run(run())
    assert target.is_running and target.status()["is_ready"]
    for text in frames:
        assert f": {text}\n" in target.log()
