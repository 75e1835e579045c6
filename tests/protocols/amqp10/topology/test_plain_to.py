"""The shortcut for a `to` that needs no decoding agrees with the parser of addresses."""

import re
from typing import cast

import pytest

from node.protocols.amqp10.session import termini
from node.protocols.amqp10.wire.errors import Amqp10Error
from node.session.channels.channel import ClientChannel

NAMES = ("", "a", "amq.default", "a/b", "%41", "%", "é", "a\n", "n" * 255, "n" * 256, "é" * 128)


def resolve(to: str, jms_kind: int | None) -> bytes | str:
    try:
        return termini.Terminus(cast(ClientChannel, None))._anonymous_destination(to, "subject", jms_kind)
    except Amqp10Error as error:
        return error.text


@pytest.mark.parametrize("jms_kind", [None, 0, 1])
def test_the_shortcut_changes_no_destination_and_no_refusal(
    monkeypatch: pytest.MonkeyPatch, jms_kind: int | None
) -> None:
    addresses = [f"/exchanges/{exchange}/{key}" for exchange in NAMES for key in NAMES]
    with_shortcut = [resolve(to, jms_kind) for to in addresses]
    monkeypatch.setattr(termini, "_PLAIN_ADDRESS_PATTERN", re.compile(b""))
    assert with_shortcut == [resolve(to, jms_kind) for to in addresses]
