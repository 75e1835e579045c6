"""Calls between nodes ignore the proxy that a node has for the world outside."""

import asyncio

import pytest

from cluster.transport.join import JoinReply
from cluster.transport.seeds import Seeds
from tests.cluster.transport.ends import FIRST_ROSTER, HOST, Member, joiner, running
from tests.forward_proxy import forward_proxy
from tests.ports import free_ports


def test_a_seed_is_called_directly(monkeypatch: pytest.MonkeyPatch) -> None:
    async def inquire() -> list[object]:
        ports = free_ports(1)
        async with running(Member(1, FIRST_ROSTER, ports)):
            return list((await Seeds(joiner()).inquire([(HOST, ports[0])])).values())

    with forward_proxy(monkeypatch) as proxy:
        for name in ("grpc_proxy", "https_proxy", "http_proxy", "HTTPS_PROXY"):
            monkeypatch.setenv(name, f"http://{proxy.address}")
        assert [type(reply) for reply in asyncio.run(inquire())] == [JoinReply]
    assert proxy.heads == []
