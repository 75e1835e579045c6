"""What a blank node that could bootstrap alone makes of a seed whose name gives no address."""

import asyncio
import socket
from pathlib import Path

import pytest

from cluster.membership.bootstrap import DiscoveryReply
from cluster.transport import resolver
from cluster.transport.hello import LocalIdentity
from node.config.settings import load
from node.runtime.discovery import Discoverer
from node.runtime.local_roster import LocalRoster
from node.runtime.resync import directory_history_of
from node.storage.data_directory import claim
from tests.cluster.transport.caller import SECRET
from tests.ports import free_ports


@pytest.mark.parametrize(
    ("number", "bootstraps"),
    [
        (socket.EAI_AGAIN, False),
        (socket.EAI_FAIL, False),
        (socket.EAI_NONAME, True),
        (socket.EAI_NODATA, True),
    ],
)
def test_node_bootstraps_only_if_dns_says_that_its_seed_does_not_exist(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int, *, bootstraps: bool
) -> None:
    def resolve(_host: str) -> list[str]:
        raise socket.gaierror(number, "the reason")

    monkeypatch.setattr(resolver, "resolve", resolve)
    address = f"127.0.0.1:{free_ports(1)[0]}"
    settings = {
        "cluster": address,
        "peers": f"n1={address}",
        "seeds": "others:7672",
        "bootstrap_wait_ms": "0",
    }
    config = load(None, {"name": "n1", "data": str(tmp_path), "cluster_secret": "s" * 32, **settings})
    directory = claim(config)

    async def find() -> bool:
        stop = asyncio.Event()

        def set_reason(reason: str) -> None:
            if "others:7672 cannot be looked up in DNS" in reason and "the reason" in reason:
                stop.set()

        identity = LocalIdentity(
            "c", 1, 1, discovery_reply=lambda _: DiscoveryReply("s1", None), secret=SECRET
        )
        local, history = LocalRoster(config, directory), directory_history_of(directory)
        discoverer = Discoverer(config, identity, local, store="s1", set_reason=set_reason, history=history)
        return await asyncio.wait_for(discoverer.find(stop), 30) is not None

    try:
        assert asyncio.run(find()) == bootstraps
    finally:
        directory.close()
