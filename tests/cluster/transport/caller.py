"""Calls to a node's cluster port by hand, as a node makes them or nearly so."""

import grpc
import pytest
from grpc.aio._call import StreamStreamCall

from cluster.transport.authentication import CHALLENGE_KEY, CLAIM_KEY, PROOF_KEY, make_claim, prove_call
from cluster.transport.hello import SERVICE, STREAM_METHOD

SECRET = b"a secret of the tests"
PATH = f"/{SERVICE}/{STREAM_METHOD}"

Call = grpc.aio.StreamStreamCall[bytes, bytes]


async def challenge(channel: grpc.aio.Channel) -> bytes:
    """What a call without a proof is given."""
    headers = await channel.stream_stream(PATH)().trailing_metadata()
    value = headers[CHALLENGE_KEY]
    assert isinstance(value, bytes)
    return value


def call_with(channel: grpc.aio.Channel, claim: bytes, proof: bytes) -> Call:
    """A call with these headers."""
    call: Call = channel.stream_stream(PATH)(metadata=((CLAIM_KEY, claim), (PROOF_KEY, proof)))
    return call


async def proved_call(
    channel: grpc.aio.Channel, *, node: int, target: int, lane: int, secret: bytes = SECRET
) -> Call:
    """A call of a node that knows the secret."""
    given, claim = await challenge(channel), make_claim(node, target, lane)
    return call_with(channel, claim, prove_call(secret, given, claim))


def lose_headers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Have the status of each call overtake its headers, as it may in `grpc.aio` if the callee ends at once."""

    async def initial_metadata(call: StreamStreamCall) -> grpc.aio.Metadata:
        await call.code()
        return grpc.aio.Metadata()

    monkeypatch.setattr(StreamStreamCall, "initial_metadata", initial_metadata)
