"""Browsing messages whose entries are not in memory."""

import asyncio

import pytest

from tests.management.api.client import ApiDriver
from tests.node.parts import host_of


@pytest.mark.parametrize("kind", ["quorum", "stream"])
def test_browsing_waits_for_cold_entries_and_skips_none(kind: str) -> None:
    api, loaded = ApiDriver(), set()
    assert api("PUT", "queues/%2F/q", {"durable": True, "arguments": {"x-queue-type": kind}}).status == 201
    for body in (b"a", b"b"):
        api.connect().publish("q", body)

    def is_cold(_group: int, index: int) -> bool:
        if index not in loaded:
            asyncio.get_running_loop().call_soon(lambda: (loaded.add(index), api.core.prefetched()))
        return index not in loaded

    host_of(api.core)._store.is_cold = is_cold
    assert [each["payload"] for each in api("GET", "queues/%2F/q/messages").json["messages"]] == ["a", "b"]
    assert len(loaded) == 2
