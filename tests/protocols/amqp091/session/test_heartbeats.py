"""Heartbeats go out in time, whatever their interval: some clients hang up when one comes late."""

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.session.client import Client
from tests.session.loopback import Loopback

TICK_MS = 50


def _opened(broker: Loopback, heartbeat_s: int) -> Client:
    client = broker.connect()
    client.write(b"AMQP\x00\x00\x09\x01")
    client.send(0, m.ConnectionStartOk({}, "PLAIN", b"\0guest\0guest", "en_US"))
    client.send(0, m.ConnectionTuneOk(2047, 131072, heartbeat_s), m.ConnectionOpen("/"))
    assert isinstance(client.take()[-1].method, m.ConnectionOpenOk)
    return client


@pytest.mark.parametrize("heartbeat_s", [1, 2, 3])
@pytest.mark.parametrize("opened_ms", [0, 50, 950])
def test_heartbeat_comes_after_half_an_interval(heartbeat_s: int, opened_ms: int) -> None:
    """Whenever the client came, and each time."""
    broker = Loopback()
    broker.tick(0)
    broker.tick(opened_ms)
    client = _opened(broker, heartbeat_s)
    silences, silent_ms = [], 0
    for _ in range(6 * heartbeat_s * 1000 // TICK_MS):
        client.write(b"\x08\x00\x00\x00\x00\x00\x00\xce")
        before = client.heartbeats
        broker.tick(TICK_MS)
        silent_ms += TICK_MS
        if client.heartbeats > before:
            silences.append(silent_ms)
            silent_ms = 0
    assert silences == [heartbeat_s * 500] * 12


def test_silent_client_is_dropped_after_two_intervals() -> None:
    broker = Loopback()
    client = _opened(broker, 1)
    silent_ms = 0
    while not client.is_closed:
        broker.tick(TICK_MS)
        silent_ms += TICK_MS
    assert 2000 <= silent_ms <= 3000
