"""The host name in the first record of a client."""

import contextlib
import random
import ssl

import pytest

from node.net.tls.transport import server_name


def hello(host: str, version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3) -> bytes:
    context, sent = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.MemoryBIO()
    context.maximum_version = version
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), sent, server_hostname=host).do_handshake()
    return sent.read()


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_name_is_found_once_the_record_is_whole(version: ssl.TLSVersion) -> None:
    record = hello("mq.example.com", version)
    assert {server_name(record[:end]) for end in range(len(record))} == {None}
    assert server_name(record) == server_name(record + b"more") == "mq.example.com"


def test_an_address_or_a_bad_name_is_no_name() -> None:
    assert server_name(hello("127.0.0.1")) == ""
    assert server_name(hello("mq.example.com").replace(b"mq.e", b"\xff\n.e")) == ""


def test_damage_raises_nothing() -> None:
    dice, record = random.Random(1), hello("a")
    for _ in range(2_000):
        damaged = bytearray(record)
        damaged[dice.randrange(5, len(record))] = dice.randrange(256)
        assert isinstance(server_name(bytes(damaged)), str)
