"""Composite types (section 1.4): described lists, read and written by the annotations of a dataclass.

A field without a default is mandatory. A null or missing field has its default, and fields behind the last known one
are ignored. Fields hold plain values: the annotation knows the type on the wire.
"""

from collections.abc import Callable, Iterable
from dataclasses import MISSING, dataclass, fields
from sys import getsizeof
from typing import Annotated, Any, ClassVar, NamedTuple, dataclass_transform, get_args, get_origin

from node.protocols.amqp10.wire.errors import Amqp10Error, Condition, DecodeError
from node.protocols.amqp10.wire.types import Array, Described, Symbol, Ubyte, Uint, Ulong, Ushort


class _FieldCodec(NamedTuple):
    """How a field is converted. `read` returns None for a value of a wrong type."""

    read: Callable[[Any], Any]
    write: Callable[[Any], Any]


class Composite:
    __slots__ = ()
    CODE: ClassVar[int]
    NAME: ClassVar[str]
    FIELDS: ClassVar[tuple[tuple[str, _FieldCodec, Any], ...]]  # name, form, default


_BY_DESCRIPTOR: dict[int | str, type[Composite]] = {}


@dataclass_transform(frozen_default=True)
def composite[C: Composite](code: int, name: str) -> Callable[[type[C]], type[C]]:
    def register(plain: type[C]) -> type[C]:
        plain.__doc__ = plain.__doc__ or name  # or else `dataclass` makes one, which is slow
        made: Any = dataclass(frozen=True, slots=True)(plain)
        made.CODE, made.NAME = code, name
        made.FIELDS = tuple(
            (field.name, _field_codec_of(field.type), field.default) for field in fields(made)
        )
        kind: type[C] = made
        _BY_DESCRIPTOR[code] = _BY_DESCRIPTOR[f"amqp:{name}:list"] = kind
        return kind

    return register


def from_described(value: Any, kinds: tuple[type, ...]) -> Any:
    """The composite that a decoded value is. None: it is none of `kinds`. Raises Amqp10Error."""
    if (
        type(value) is not Described
        or type(value.descriptor) not in (Ulong, Symbol)
        or type(value.value) is not list
    ):
        return None
    kind = _BY_DESCRIPTOR.get(value.descriptor)
    if kind is None or kind not in kinds:
        return None
    items = iter(value.value)
    arguments = {}
    for name, form, default in kind.FIELDS:
        item = next(items, None)
        if item is None:
            if default is MISSING:
                raise Amqp10Error(Condition.INVALID_FIELD, f"{kind.NAME} has no {name.replace('_', '-')}")
            item = default
        elif (item := form.read(item)) is None:
            raise DecodeError(f"{name.replace('_', '-')} of {kind.NAME} has a wrong type")
        arguments[name] = item
    return kind(**arguments)


def to_described(value: Composite) -> Described:
    """Defaults before the last other field are written out, since some clients take null for zero."""
    items, count = [], 0
    for name, form, default in value.FIELDS:
        item = getattr(value, name)
        items.append(None if item is None else form.write(item))
        if item != default:
            count = len(items)
    return Described(Ulong(value.CODE), items[:count])


def memory_bytes(value: Any) -> int:
    """What a decoded value takes with all that is in it, which may be 60 times its encoding."""
    parts: Iterable[Any] = ()
    if isinstance(value, Composite):
        parts = [part for name, _, default in value.FIELDS if (part := getattr(value, name)) is not default]
    elif isinstance(value, Described):
        parts = value.descriptor, value.value
    elif isinstance(value, dict):
        parts = *value, *value.values()
    elif isinstance(value, Array):
        parts = *value, *value.descriptors
    elif isinstance(value, list | tuple):
        parts = value
    return getsizeof(value) + sum(map(memory_bytes, parts))


def _field_codec_of(annotation: Any) -> _FieldCodec:
    options = (annotation,) if get_origin(annotation) is Annotated else get_args(annotation) or (annotation,)
    first = options[0]
    if get_origin(first) is Annotated:
        form: _FieldCodec = first.__metadata__[0]
        return form
    if issubclass(first, Composite):
        return _FieldCodec(lambda item: from_described(item, options), to_described)
    return _FieldCodec(lambda item: first(item) if isinstance(item, first) else None, first)


def _unsigned_codec(kind: type, bits: int) -> _FieldCodec:
    def read(item: Any) -> int | None:
        return int(item) if type(item) in (Uint, Ubyte, Ushort, Ulong) and not item >> bits else None

    return _FieldCodec(read, kind)


def _read_symbols(item: Any) -> tuple[str, ...] | None:
    """A field with `multiple` is one value or an array. Some clients send a list, or strings."""
    items = item if isinstance(item, list) else [item]
    return tuple(map(str, items)) if all(isinstance(one, str) for one in items) else None


def _with_symbol_keys(entries: dict[Any, Any]) -> dict[Any, Any]:
    return {Symbol(key) if isinstance(key, str) else key: value for key, value in entries.items()}


def _read_map(item: Any) -> Any:
    return item if type(item) is dict else None


U8 = Annotated[int, _unsigned_codec(Ubyte, 8)]
U16 = Annotated[int, _unsigned_codec(Ushort, 16)]
U32 = Annotated[int, _unsigned_codec(Uint, 32)]
U64 = Annotated[int, _unsigned_codec(Ulong, 64)]
Sym = Annotated[str, _FieldCodec(lambda item: str(item) if isinstance(item, str) else None, Symbol)]
Symbols = Annotated[
    tuple[str, ...], _FieldCodec(_read_symbols, lambda items: Array(Symbol, items) if items else None)
]
Anything = Annotated[Any, _FieldCodec(lambda item: item, lambda item: item)]
Fields = Annotated[dict[Any, Any], _FieldCodec(_read_map, _with_symbol_keys)]
"""A map with typed values. Keys that are text are written as symbols."""
