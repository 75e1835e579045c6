"""The shortcut for a `to` that needs no decoding agrees with the parser of addresses."""

import re

import pytest

from node.protocols.amqp10.session import termini
from node.protocols.amqp10.wire.errors import Amqp10Error

NAMES = ("", "a", "amq.default", "a/b", "%41", "%", "é", "a\n", "n" * 255, "n" * 256, "é" * 128)


def resolve(to: str) -> bytes | str:
    try:
        return termini._by_to(to, "subject")
    except Amqp10Error as error:
        return error.text


def test_the_shortcut_changes_no_destination_and_no_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    addresses = [f"/exchanges/{exchange}/{key}" for exchange in NAMES for key in NAMES]
    with_shortcut = list(map(resolve, addresses))
    monkeypatch.setattr(termini, "_PLAIN_TO", re.compile(b""))
    assert with_shortcut == list(map(resolve, addresses))
