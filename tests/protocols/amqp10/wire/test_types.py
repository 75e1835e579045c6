"""The type system, composites and error conditions."""

from random import Random
from types import NoneType
from typing import Any

import pytest

from node.errors import AmqpError
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire import types as t
from node.protocols.amqp10.wire.composites import Composite, from_described, to_described
from node.protocols.amqp10.wire.errors import Amqp10Error, DecodeError
from node.protocols.amqp10.wire.frames import FRAME_BYTES_MIN, decode_body, encode_frame
from tests.protocols.amqp10.wire.random_values import damaged, random_composite, random_value
from tests.sweeps import examples

ENCODINGS = [
    (None, "40"), (True, "41 5601"), (False, "42 5600"), (t.Ubyte(255), "50ff"), (t.Ushort(65534), "60fffe"),
    (t.Uint(0), "43 5200 7000000000"), (t.Uint(255), "52ff"), (t.Uint(256), "7000000100"),
    (t.Ulong(0), "44 5300 800000000000000000"), (t.Byte(-1), "51ff"), (t.Short(-2), "61fffe"),
    (t.Int(-128), "5480 71ffffff80"), (t.Int(128), "7100000080"), (-1, "55ff 81ffffffffffffffff"),
    (t.Float(1.5), "723fc00000"), (1.5, "823ff8000000000000"), (t.Char("😀"), "730001f600"),
    (t.Decimal32(b"aaaa"), "7461616161"), (t.Decimal64(b"a" * 8), "84" + "61" * 8),
    (t.Decimal128(b"a" * 16), "94" + "61" * 16), (t.Uuid(b"a" * 16), "98" + "61" * 16),
    (t.Timestamp(-1), "83ffffffffffffffff"), (b"a", "a00161 b00000000161"), ("é", "a102c3a9 b100000002c3a9"),
    (t.Symbol("a"), "a30161 b30000000161"), ([], "45 c00100 d00000000400000000"),
    ({True: None}, "c103024140 d100000006000000024140"), (t.Described(t.Ulong(1), None), "00530140"),
    (t.Array(t.Uint, [t.Uint(0)]), "e006017000000000 e003015200 e0020143 f0000000050000000143"),
    (t.Array(bool, [True], (t.Ulong(1),)), "e006010053015601"), (t.Array(NoneType), "e0020040 e00100"),
]  # fmt: skip
COMPOSITES = [kind for kind in vars(p).values() if isinstance(kind, type) and Composite in kind.__bases__]


def typed(value: Any) -> Any:
    """Equal only if all types are."""
    if isinstance(value, t.Described):
        return typed(value.descriptor), typed(value.value)
    if isinstance(value, t.Array):
        return value.kind, typed(list(value.descriptors)), typed(list(value))
    if isinstance(value, dict):
        return dict, [(typed(key), typed(item)) for key, item in value.items()]
    return type(value), list(map(typed, value)) if isinstance(value, list) else value


@pytest.mark.parametrize(("value", "encodings"), ENCODINGS)
def test_every_encoding_is_read_and_the_first_is_written(value: Any, encodings: str) -> None:
    assert t.encode(value).hex() == encodings.split(maxsplit=1)[0]
    for data in map(bytes.fromhex, encodings.split()):
        assert typed(t.decode(data)[0]) == typed(value)
        for end in range(len(data)):
            with pytest.raises(DecodeError):
                t.decode(data, 0, end)


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        ("01", "no type"), ("5602", "no boolean"), ("a101ff", "utf-8"), ("730000d800", "utf-32"),
        ("c1020140", "without a value"), ("c1050440404040", "twice"), ("c103024540", "key"), ("c003014040", "behind"),
        ("d000000004ffffffff", "longer"), ("f000000005ffffffff50", "longer"), ("f000000005ffffffff40", "without width"),
        ("e01105e0" + "02ff45" * 5, "without width"), ("00" * 100, "levels"), ("e05201" + "0040" * 40 + "40", "levels"),
    ],
)  # fmt: skip
def test_malformed_value_is_refused(data: str, reason: str) -> None:
    with pytest.raises(DecodeError, match=reason):
        t.decode(bytes.fromhex(data))


def test_nesting_is_bounded() -> None:
    value: Any = None
    for _ in range(t.DEPTH_MAX):
        value = [value]
    assert t.decode(t.encode(value))[0] == value
    with pytest.raises(DecodeError):
        t.decode(t.encode([value]))


def test_values_keep_their_types() -> None:
    for seed in range(examples(4000)):
        value = random_value(Random(seed))
        assert typed(t.decode(t.encode(value))[0]) == typed(value), seed


@pytest.mark.parametrize("kind", COMPOSITES)
def test_composite_survives_and_a_damaged_one_is_refused_or_can_be_sent_back(kind: type) -> None:
    for seed in range(examples(200)):
        rng = Random(seed)
        value = random_composite(rng, kind)
        data = t.encode(to_described(value))
        assert from_described(t.decode(data)[0], (kind,)) == value, seed
        try:
            other = from_described(t.decode(damaged(rng, data))[0], (kind,))
        except Amqp10Error:
            continue
        if other is not None:
            t.decode(t.encode(to_described(other)))


@pytest.mark.parametrize("descriptor", [t.Ulong(0x16), t.Symbol("amqp:detach:list")])
@pytest.mark.parametrize("rest", [[], [None], [False, None, "of a later version"]])
def test_descriptor_may_be_a_symbol_and_fields_may_be_missing(descriptor: Any, rest: list[Any]) -> None:
    assert decode_body(t.encode(t.Described(descriptor, [t.Uint(3), *rest]))) == (p.Detach(3), b"")


def test_multiple_field_may_be_one_symbol() -> None:
    assert from_described(t.Described(t.Ulong(0x30), [t.Symbol("ab")]), (p.Coordinator,)).capabilities == (
        "ab",
    )


@pytest.mark.parametrize("kind", AmqpError.by_reply_code.values())
def test_each_error_has_a_condition_and_fits_the_smallest_frame(kind: type[AmqpError]) -> None:
    rejected = p.Rejected(p.error_of(kind("\udc80" + "é" * 1000)))
    assert (
        len(encode_frame(0, p.Disposition(p.RECEIVER, 1000, 2000, settled=True, state=rejected)))
        <= FRAME_BYTES_MIN
    )
