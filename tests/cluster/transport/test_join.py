"""The join call, rosters in the handshake, and links that follow the members."""

import asyncio
import socket
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc
import pytest
from grpc.aio._call import StreamStreamCall

from cluster.membership import roster_changes
from cluster.membership.bootstrap import BootstrapRecord
from cluster.replication.envelope import Envelope
from cluster.replication.version import FLOOR, OLDER_RELEASE_TEXT
from cluster.roster import LeaveReason, Profile
from cluster.transport import resolver, servicer
from cluster.transport.authentication import PROOF_KEY
from cluster.transport.join import JoinReply
from cluster.transport.seeds import NO_ANSWER_TEXT, Seed, Seeds
from node.net.tls.ca import CertificateAuthority
from tests.cluster.transport.caller import lose_headers
from tests.cluster.transport.ends import FIRST_ROSTER, HOST, RECORD, Member, joiner, make_certificate, running
from tests.net.loops import until
from tests.ports import free_ports

PROFILE = Profile("n2", "n2:7672", "machine", "zone", "s2")
GROWN = replace(roster_changes.admit(FIRST_ROSTER, PROFILE, []), revision=1)
SHRUNK = replace(roster_changes.remove(GROWN, 2, LeaveReason.DRAINED), revision=2)


@pytest.mark.parametrize("has_tls", [False, True])
def test_inquiry_changes_nothing_and_admission_gives_an_id(has_tls: bool, tmp_path: Path) -> None:
    ca, ports = CertificateAuthority(tmp_path), free_ports(2)
    one, two = [make_certificate(ca, name) if has_tls else None for name in ("n1", "n2")]

    async def run() -> None:
        member, seeds = Member(1, FIRST_ROSTER, ports, certificate=one), Seeds(joiner(certificate=two))
        async with running(member):
            ((seed, reply),) = (await seeds.inquire([(HOST, ports[0])])).items()
            assert isinstance(reply, JoinReply)
            assert (reply.discovery.record, reply.roster, member.roster) == (
                RECORD,
                FIRST_ROSTER,
                FIRST_ROSTER,
            )
            reply = await seeds.request_admission(seed, PROFILE, RECORD.cluster)
            assert isinstance(reply, JoinReply)
            assert (reply.admitted, reply.roster, reply.discovery.mark, reply.discovery.boot) == (
                2,
                GROWN,
                7,
                5,
            )

    asyncio.run(run())


@pytest.mark.parametrize(
    ("fields", "name", "cluster", "reason"),
    [
        ({"secret": b"another secret"}, "n2", "c1", "has another cluster_secret"),
        ({"cluster_name": "other"}, "n2", "c1", "it has the cluster_name 'other', the cluster has 'c'"),
        ({"version": FLOOR}, "n2", "c1", "it runs an older Warren"),
        ({}, "n2", "c2", "another cluster of the same name"),
        ({}, "n1", "c1", "another node of the name 'n1' is running"),
    ],
)
def test_refused_node_gets_the_reason(fields: dict[str, Any], name: str, cluster: str, reason: str) -> None:
    async def run() -> None:
        ports = free_ports(2)
        member = Member(1, FIRST_ROSTER, ports, version=FLOOR + 1, reached=lambda: FLOOR + 1)
        seeds = Seeds(joiner(**{"version": FLOOR + 1, **fields}))
        async with running(member):
            reply = await seeds.request_admission(
                Seed(HOST, ports[0], HOST), replace(PROFILE, name=name), cluster
            )
        assert isinstance(reply, str) and reason in reply
        assert member.roster == FIRST_ROSTER

    asyncio.run(run())


@pytest.mark.parametrize("are_headers_lost", [False, True])
def test_older_release_is_named_as_such(are_headers_lost: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """It takes the join call for one that looks for another node, and has no proof in its trailers."""

    async def run() -> None:
        ports = free_ports(1)
        async with running(Member(1, FIRST_ROSTER, ports)):
            seeds = Seeds(joiner())
            for _ in range(10):  # the end of the call races with the hello
                assert list((await seeds.inquire([(HOST, ports[0])])).values()) == [OLDER_RELEASE_TEXT]

    async def trailers_of_older_release(call: StreamStreamCall) -> grpc.aio.Metadata:
        trailers = await trailers_as_sent(call)
        return grpc.aio.Metadata() if PROOF_KEY in trailers else trailers

    trailers_as_sent = StreamStreamCall.trailing_metadata
    monkeypatch.setattr(servicer, "JOIN", None)
    monkeypatch.setattr(StreamStreamCall, "trailing_metadata", trailers_of_older_release)
    if are_headers_lost:
        lose_headers(monkeypatch)
    asyncio.run(run())


def test_name_stands_for_all_its_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    """The only member is the last of more addresses than a link would try."""
    dead = [f"127.0.0.{number}" for number in range(2, resolver.ADDRESSES_MAX + 3)]

    def resolve(host: str) -> list[str]:
        if host != "many":
            raise socket.gaierror(socket.EAI_NONAME, "no such name")
        return [*dead, HOST]

    async def run() -> None:
        port = (ports := free_ports(1))[0]
        async with running(Member(1, FIRST_ROSTER, ports)):
            answers = await Seeds(joiner()).inquire([("many", port), ("none", port)])
        assert isinstance(answers.pop(Seed("many", port, HOST)), JoinReply)
        assert answers.pop(Seed("none", port, "")) == "has no address in DNS"
        assert answers == {Seed("many", port, ip): NO_ANSWER_TEXT for ip in dead}

    monkeypatch.setattr(resolver, "resolve", resolve)
    asyncio.run(run())


def test_member_learns_of_a_new_node_from_its_hello_and_that_node_of_its_removal() -> None:
    async def run() -> None:
        ports = free_ports(2)
        one, two = Member(1, FIRST_ROSTER, ports), Member(2, GROWN, ports)
        async with running(one, two):
            await until(
                lambda: one.network.send({2: Envelope(1, 11, 12)}) and two.network.connections[1].is_up
            )
            assert one.roster == GROWN
            one.follow(SHRUNK)
            await until(lambda: not two.network.send({1: Envelope(2, 12, 11)}))
            await until(lambda: two.roster == SHRUNK)
            assert (one.received, one.network.connections, two.network.connections) == ([], {}, {})

    asyncio.run(run())


def test_roster_of_another_cluster_is_ignored() -> None:
    async def run() -> None:
        ports = free_ports(2)
        one = Member(1, GROWN, ports)
        two = Member(2, replace(GROWN, revision=9), ports, record=BootstrapRecord("c2", ()))
        async with running(one, two):
            await until(lambda: bool(one.network.refusals() and two.network.refusals()))
        assert one.roster == GROWN

    asyncio.run(run())


@pytest.mark.parametrize("had_address", [False, True])
def test_link_follows_a_peer_to_the_address_that_it_announces(had_address: bool) -> None:
    async def run() -> None:
        here, old, new = free_ports(3)

        def on_address(node: int, address: str) -> None:
            one.network.set_peers({node: (HOST, int(address.rpartition(":")[2]))})

        one = Member(1, GROWN, [here, old], on_address=on_address)
        if not had_address:
            one.network.set_peers({})
        async with running(one, Member(2, GROWN, [here, new], address=f"{HOST}:{new}")):
            await until(lambda: one.network.send({2: Envelope(1, 11, 12)}))

    asyncio.run(run())
