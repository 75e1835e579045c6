"""Each alarm about a node's own machine is raised, and ends when the test does what its text says."""

import mmap
import os
import resource
import socket
from pathlib import Path

import pytest

from node.config.settings import load
from node.management.memory_holders import MemoryHolders
from node.management.view.node import NodeView
from node.net import acceptor
from node.net.tls import ca
from node.net.tls.contexts import TlsContexts
from node.system.memory import Reusable, Usage, usage
from node.system.memory_alarm import MemoryAlarm
from tests.links.pair import Network
from tests.management.advice import advice_of
from tests.net.loops import run
from tests.net.recording_server import Server

MIB = 1 << 20


def test_memory_is_low() -> None:
    before = usage().resident
    alarm = MemoryAlarm(48 * MIB, usage=lambda: Usage(usage().resident - before, 0, 0), reclaim=Reusable)
    # Not from malloc, which may take it from a gap in the heap, where freed pages stay resident.
    messages = mmap.mmap(-1, 96 * MIB, flags=mmap.MAP_PRIVATE | mmap.MAP_POPULATE)
    holders = MemoryHolders(NodeView(Network().broker("a").core))
    with advice_of("memory", lambda: (shortage := alarm.poll()) and holders.alarm(shortage)) as text:
        assert "consume or purge messages" in text
        messages.close()


def test_certificate_has_expired(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    authority = ca.CertificateAuthority(tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(ca, "CERTIFICATE_DAYS", 0)
        certificate, key = authority.make("n1", ["127.0.0.1"])
    files = {"tls_certificate_file": str(certificate), "tls_key_file": str(key)}
    contexts = TlsContexts(load(None, {"amqps": "5671"} | files))
    with advice_of("certificate", contexts.alarm) as text:
        assert text.startswith(str(certificate)) and "replace it" in text
        authority.make("n1", ["127.0.0.1"])
        contexts.reload()


def test_descriptors_are_short(monkeypatch: pytest.MonkeyPatch) -> None:
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    now_s = [0.0]
    monkeypatch.setattr(acceptor.Acceptor.__init__, "__defaults__", (lambda: now_s[0],))

    async def scene() -> None:
        server = Server()
        await server.start([server.socket])
        with socket.socket() as refused, socket.socket() as accepted:
            lowest_free = os.dup(refused.fileno())
            os.close(lowest_free)
            resource.setrlimit(resource.RLIMIT_NOFILE, (lowest_free + 3, limits[1]))
            refused.connect(("127.0.0.1", server.port))
            await server.until(lambda: bool(server.listener.alarm()))
            with advice_of("descriptors", server.listener.alarm) as text:
                assert "raise the limit of open files" in text
                resource.setrlimit(resource.RLIMIT_NOFILE, limits)
                now_s[0] += acceptor.ALARM_DURATION_S
                accepted.connect(("127.0.0.1", server.port))
                await server.until(lambda: bool(server.frontend.calls))
        server.listener.close()

    try:
        run(scene())
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
