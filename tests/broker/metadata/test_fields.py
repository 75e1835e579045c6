"""The compiled codec of fields does what its reference does, also with wrong input."""

import random
from collections.abc import Callable
from typing import Any

import pytest

from node.broker.metadata import fields, fields_reference

pytestmark = pytest.mark.skipif(not fields.COMPILED, reason="there is only the reference")

VALUES: dict[str, list[Any]] = {
    "Q": [0, 1, True, 1 << 40, (1 << 64) - 1],
    "B": [True, False, 2],
    "s": ["", "name", "ä\0\udcff", "n" * 4_080],
    "x": [b"", b"\x01\xff", bytes(4_087), bytes(5_000), bytearray(2)],
}
WRONG = [-1, 1 << 64, 1.5, None, "\ud800", "text", b"bytes"]


def outcome(function: Callable[..., Any], *arguments: Any) -> Any:
    try:
        return function(*arguments)
    except Exception as error:
        return type(error)


def test_compiled_codec_agrees_with_the_reference() -> None:
    rng = random.Random(1)
    for _ in range(5_000):
        shapes = "".join(rng.choices("QBsx", k=rng.randrange(7)))
        values = tuple([rng.choice(VALUES[shape] if rng.random() < 0.95 else WRONG) for shape in shapes])
        values += (0,) * (rng.random() < 0.02)
        packed = outcome(fields.pack_fields, shapes, values)
        assert packed == outcome(fields_reference.pack_fields, shapes, values)
        if isinstance(packed, bytes):
            cut = rng.randrange(len(packed) + 2)
            for case in ((shapes, b"ab" + packed, 2), (shapes, packed[:cut], 0), (shapes, packed, cut)):
                assert outcome(fields.unpack_fields, *case) == outcome(fields_reference.unpack_fields, *case)
