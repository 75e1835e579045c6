"""The list of unfinished handshakes. Each layer's tests show its bound and its deadline on real sockets."""

import asyncio

import pytest

from node.auth.failed_logins import RejectionLog
from node.net.unfinished_handshakes import PARTLY_RECEIVED_MAX, TIMEOUT_S, UnfinishedHandshakes


class Client(asyncio.Transport):
    def __init__(self, port: int) -> None:
        super().__init__({"peername": ("127.0.0.1", port)})
        self.aborted = asyncio.Event()

    def get_protocol(self) -> asyncio.BaseProtocol:
        return asyncio.Protocol()

    def abort(self) -> None:
        self.aborted.set()


def test_earlier_steps_of_a_handshake_count_for_its_deadline(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        unfinished = UnfinishedHandshakes(
            RejectionLog("clients"), evicted="", late="no answer in {seconds} s"
        )
        new, slow = Client(1), Client(2)
        unfinished.add(new)
        unfinished.add(slow, waited_s=TIMEOUT_S)
        await slow.aborted.wait()
        unfinished.close()
        assert new.aborted.is_set()

    asyncio.run(scenario())
    assert caplog.messages == ["refused a client from 127.0.0.1:2: no answer in 10 s"]


def test_crowd_that_has_sent_nothing_yet_has_a_wider_bound() -> None:
    async def scenario() -> None:
        unfinished = UnfinishedHandshakes(RejectionLog("clients"), evicted="", late="")
        crowd = [Client(port) for port in range(PARTLY_RECEIVED_MAX + 2)]
        for client in crowd:
            unfinished.add(client)
        for client in crowd[1:]:
            unfinished.note_partly_received(client)
        assert [client for client in crowd if client.aborted.is_set()] == [crowd[1]]
        unfinished.close()

    asyncio.run(scenario())
