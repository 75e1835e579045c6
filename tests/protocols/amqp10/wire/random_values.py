"""Seeded values of every type, seeded composites, and damage to bytes."""

from dataclasses import fields
from random import Random
from types import NoneType
from typing import Annotated, Any, get_args, get_origin

from node.protocols.amqp10.wire import composites as c
from node.protocols.amqp10.wire import types as t

_UNSIGNED = {t.Ubyte: 8, t.Ushort: 16, t.Uint: 32, t.Ulong: 64}
_SIGNED = {t.Byte: 8, t.Short: 16, t.Int: 32, int: 64, t.Timestamp: 64}
_RAW = {t.Uuid: 16, t.Decimal32: 4, t.Decimal64: 8, t.Decimal128: 16}
_SIMPLE = [NoneType, bool, float, t.Float, t.Char, str, t.Symbol, bytes, *_UNSIGNED, *_SIGNED, *_RAW]
_ALIASES: dict[Any, type] = {
    c.U8: t.Ubyte,
    c.U16: t.Ushort,
    c.U32: t.Uint,
    c.U64: t.Ulong,
    c.Sym: str,
    c.Fields: dict,
    c.Anything: bytes,
}


def random_value(rng: Random, kind: Any = None, levels: int = 3) -> Any:
    kinds = _SIMPLE + [list, dict, t.Array] * 3 * (levels > 0)
    kind = kind or rng.choice([*kinds, t.Described])
    if kind in _SIMPLE:
        return _simple(rng, kind)
    if kind is t.Described:
        return t.Described(_simple(rng, rng.choice([t.Ulong, t.Symbol])), random_value(rng, None, levels - 1))
    inner = rng.choice(kinds) if kind is t.Array else None
    items = [random_value(rng, inner, levels - 1) for _ in range(rng.randrange(4))]
    if inner:
        return t.Array(inner, items, (t.Symbol("d"),) * rng.randrange(3))
    return {_simple(rng, rng.choice(_SIMPLE)): item for item in items} if kind is dict else items


def _simple(rng: Random, kind: Any) -> Any:
    if bits := _UNSIGNED.get(kind) or _SIGNED.get(kind):
        low = -(1 << bits - 1) if kind in _SIGNED else 0
        number = rng.choice(
            [0, 0, 1, 1, 2, -1, 127, 128, -128, -129, 255, 256, 1 << bits - 1, rng.getrandbits(bits)]
        )
        return kind((number - low) % (1 << bits) + low)
    size = rng.choice([0, 1, 1, 3, 3, 8, 8, rng.randrange(250, 258)])
    if kind in _RAW or kind is bytes:
        return kind(rng.randbytes(_RAW.get(kind, size)))
    if kind in (str, t.Symbol, t.Char):
        return kind(rng.choice("aaa/\0é😀") * (1 if kind is t.Char else size))
    return None if kind is NoneType else kind(rng.choice([0, 0, 1.5, -2, float("inf")]))


def random_composite(rng: Random, kind: Any, share: float = 0.5) -> Any:
    """About `share` of the optional fields are set."""
    return kind(
        **{
            field.name: _field(rng, field.type, share)
            for field in fields(kind)
            if field.default is field.default_factory or rng.random() < share
        }
    )


def _field(rng: Random, annotation: Any, share: float) -> Any:
    if get_origin(annotation) not in (None, Annotated):
        annotation = rng.choice([option for option in get_args(annotation) if option is not NoneType])
    if annotation == c.Symbols:
        return ("a", "b")[rng.randrange(2) :]
    kind = _ALIASES.get(annotation, annotation)
    return random_composite(rng, kind, share) if issubclass(kind, c.Composite) else random_value(rng, kind, 1)


def damaged(rng: Random, data: bytes) -> bytes:
    changed = bytearray(data)
    for _ in range(rng.randint(1, 3)):
        at = rng.randrange(len(changed) + 1)
        byte = rng.choice(
            [rng.randrange(256), rng.choice(b"\x00\x01\x40\x41\x45\x53\xa1\xc0\xc1\xd0\xe0\xf0\xff")]
        )
        changed[at : at + rng.choice([1] * 8 + [0, 3])] = [byte]
    return bytes(changed)
