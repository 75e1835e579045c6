"""Discovery between nodes, and the rejection of stale stores and old releases."""

import asyncio
from dataclasses import replace

import grpc
import pytest

from cluster.membership.bootstrap import BootstrapRecord, DiscoveryReply
from cluster.replication.envelope import Envelope
from cluster.replication.version import FLOOR, OLDER_RELEASE_TEXT
from cluster.transport.discovery import Discovery
from cluster.transport.hello import SERVICE, STREAM_METHOD
from cluster.transport.network import Network
from cluster.transport.peer_connection import ConnectionEvents
from tests.cluster.transport.ends import QUIET, RECORD, identity
from tests.net.loops import until
from tests.ports import free_ports


def test_discovery_returns_the_reply_of_each_peer() -> None:
    """A member replies with the bootstrap record and what it remembers of the caller; a silent peer is named."""

    async def run() -> None:
        here, there, nowhere = [("127.0.0.1", port) for port in free_ports(3)]
        member = Network(identity(2, remembers=77), there, {1: here}, lambda _: None, QUIET)
        discovery = Discovery(identity(1, record=None), {2: there, 3: nowhere})
        await member.start()
        try:
            assert await discovery.query() == {2: DiscoveryReply("s2", RECORD, 77, 5), 3: "does not answer"}
        finally:
            await member.close()

    asyncio.run(run())


def test_nodes_with_empty_stores_discover_each_other() -> None:
    """Both query and reply, and neither is taken for a member: a link to such a node does not come up."""

    async def run() -> None:
        here, there = [("127.0.0.1", port) for port in free_ports(2)]
        one, two = (
            Discovery(identity(1, record=None), {2: there}),
            Discovery(identity(2, record=None), {1: here}),
        )
        await one.listen(*here)
        await two.listen(*there)
        try:
            assert await one.query() == {2: DiscoveryReply("s2", None, 0, 5)}
            assert await two.query() == {1: DiscoveryReply("s1", None, 0, 5)}
        finally:
            await one.close()
            await two.close()

    asyncio.run(run())


def test_store_that_is_older_than_its_peer_remembers_gets_no_link() -> None:
    """The node learns that it was rejected, and with which mark; none of its envelopes is taken."""

    async def run() -> None:
        here, there = [("127.0.0.1", port) for port in free_ports(2)]
        received: list[Envelope] = []
        refusals: list[tuple[int, int]] = []
        events = ConnectionEvents(QUIET.up, QUIET.down, lambda node, mark: refusals.append((node, mark)))
        member = Network(identity(1, mark=9, remembers=77), here, {2: there}, received.append, QUIET)
        older = Network(identity(2, mark=76), there, {1: here}, lambda _: None, events)
        await member.start()
        await older.start()
        try:
            await until(lambda: bool(refusals))
            assert refusals[0] == (1, 77)
            assert not older.send({1: Envelope(2, 12, 11)})
            assert received == []
        finally:
            await member.close()
            await older.close()

    asyncio.run(run())


def test_process_learns_that_a_peer_remembers_a_higher_boot_epoch() -> None:
    async def run() -> None:
        here, there = [("127.0.0.1", port) for port in free_ports(2)]
        boots: list[int] = []
        events = replace(QUIET, later_boot=boots.append)
        member = Network(identity(1), here, {2: there}, lambda _: None, events)
        lower = Network(replace(identity(2), boot=4), there, {1: here}, lambda _: None, events)
        await member.start()
        await lower.start()
        try:
            await until(lambda: member.connections[2].is_up and lower.connections[1].is_up)
            assert boots == [5]
        finally:
            await member.close()
            await lower.close()

    asyncio.run(run())


def test_members_of_two_clusters_of_one_name_refuse_each_other() -> None:
    """Each was bootstrapped by itself; their logs have nothing to do with each other."""

    async def run() -> None:
        here, there = [("127.0.0.1", port) for port in free_ports(2)]
        refusals: list[tuple[int, int]] = []
        events = ConnectionEvents(QUIET.up, QUIET.down, lambda node, mark: refusals.append((node, mark)))
        one = Network(identity(1), here, {2: there}, lambda _: None, QUIET)
        two = Network(identity(2, record=BootstrapRecord("c2", ())), there, {1: here}, lambda _: None, events)
        await one.start()
        await two.start()
        try:
            await until(lambda: bool(refusals))
            assert not one.connections[2].is_up and not two.connections[1].is_up
        finally:
            await one.close()
            await two.close()

    asyncio.run(run())


def test_program_that_is_older_than_the_cluster_gets_no_link() -> None:
    """Both nodes say why. The node does not learn what others remember of its store, so it will not give that up."""

    async def run() -> None:
        here, there = [("127.0.0.1", port) for port in free_ports(2)]
        refusals: list[tuple[int, int]] = []
        events = ConnectionEvents(QUIET.up, QUIET.down, lambda node, mark: refusals.append((node, mark)))
        member = replace(identity(1, remembers=77), version=FLOOR + 1, reached=lambda: FLOOR + 1)
        newer = Network(member, here, {2: there}, lambda _: None, QUIET)
        older = Network(identity(2, mark=76), there, {1: here}, lambda _: None, events)
        await newer.start()
        await older.start()
        try:
            await until(lambda: bool(newer.refusals() and older.refusals()))
            assert refusals[0] == (1, 0)
            for refusal in (newer.refusals()[2], older.refusals()[1]):
                assert "install the Warren that the other nodes run" in refusal
        finally:
            await newer.close()
            await older.close()

    asyncio.run(run())


def test_release_without_a_secret_is_named_with_what_to_do(caplog: pytest.LogCaptureFixture) -> None:
    """Such a node gives no challenge: it waits for a hello, and ends the call if none comes."""

    async def exchange(_requests: object, context: grpc.aio.ServicerContext[bytes, bytes]) -> None:
        await context.read()

    async def run() -> None:
        here, there = [("127.0.0.1", port) for port in free_ports(2)]
        old = grpc.aio.server()
        method: grpc.RpcMethodHandler[bytes, bytes] = grpc.stream_stream_rpc_method_handler(exchange)
        old.add_generic_rpc_handlers(
            (grpc.method_handlers_generic_handler(SERVICE, {STREAM_METHOD: method}),)
        )
        old.add_insecure_port(f"127.0.0.1:{there[1]}")
        await old.start()
        member = Network(identity(1), here, {2: there}, lambda _: None, QUIET)
        await member.start()
        try:
            assert await Discovery(identity(1, record=None), {2: there}).query() == {2: OLDER_RELEASE_TEXT}
            await until(lambda: member.refusals() == {2: OLDER_RELEASE_TEXT})
        finally:
            await member.close()
            await old.stop(None)

    asyncio.run(run())
    assert caplog.text.count(OLDER_RELEASE_TEXT) == 1
