"""How the fields of a class lie on the wire, for the compiled codec. It is read from peer.proto's own description.

A class has a shape if each of its fields is a number, bytes, a class with a shape, or a list of numbers or classes.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import is_dataclass
from enum import IntEnum
from functools import partial
from operator import attrgetter
from typing import Any, NamedTuple

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message_factory import GetMessageClass


class Kind(IntEnum):
    """_codec.pyx has the same numbers."""

    UINT64 = 0
    UINT32 = 1
    BOOL = 2
    BYTES = 3
    PACKED_UINT64 = 4
    PACKED_UINT32 = 5
    MESSAGES = 6
    PAYLOAD = 7  # among the frame's data
    MESSAGE = 8


class Field(NamedTuple):
    """`inner` is the shape of `MESSAGE` and `MESSAGES`. `convert` makes the value of the number that was read."""

    name: str
    number: int
    kind: Kind
    inner: Shape | None = None
    convert: Callable[[int], Any] | None = None


class Shape(NamedTuple):
    """A class, which is field `number` of the message around it. Class and wire have `fields` in the same order.

    Args:
        to_tuple, from_tuple: for a class whose own fields are not those on the wire. `from_tuple` may return None,
            which drops the message.
    """

    cls: type
    number: int
    fields: tuple[Field, ...]
    to_tuple: Callable[[Any], tuple[Any, ...]] | None = None
    from_tuple: Callable[..., Any] | None = None


_SINGULAR_KINDS = {
    FieldDescriptor.TYPE_UINT64: Kind.UINT64,
    FieldDescriptor.TYPE_UINT32: Kind.UINT32,
    FieldDescriptor.TYPE_BOOL: Kind.BOOL,
    FieldDescriptor.TYPE_BYTES: Kind.BYTES,
    FieldDescriptor.TYPE_MESSAGE: Kind.MESSAGE,
}
_REPEATED_KINDS = {
    FieldDescriptor.TYPE_UINT64: Kind.PACKED_UINT64,
    FieldDescriptor.TYPE_UINT32: Kind.PACKED_UINT32,
    FieldDescriptor.TYPE_MESSAGE: Kind.MESSAGES,
}
_PAYLOAD_FIELD_NAMES = ("data", "payload")


def checked_row(name: str, width: int, row: tuple[int, ...]) -> tuple[int, ...]:
    """Raises ValueError."""
    if len(row) != width:
        raise ValueError(f"a malformed row of {name}")
    return row


def _wrap(row: tuple[int, ...]) -> tuple[tuple[int, ...]]:
    return (row,)


class ShapeBuilder:
    """Finds shapes.

    Args:
        inner: by the name of a field with one or more messages, their class: a named tuple, a dataclass, or `tuple`.
        converters: by the name of a field, its `Field.convert`.
        row_widths: by the name of a field whose messages are rows of numbers, how many each has.
    """

    def __init__(
        self,
        inner: Mapping[str, type],
        converters: Mapping[str, Callable[[int], Any]],
        row_widths: Mapping[str, int],
    ) -> None:
        self._nested_classes = inner
        self._converters = converters
        self._row_widths = row_widths

    def of(self, cls: type, place: Any, names: Sequence[str] | None = None) -> Shape | None:
        """The shape of a class in the protobuf field `place`. `names` are those of its fields, if it is no tuple."""
        message = place.message_type
        if names is None:
            names = getattr(cls, "_fields", None) or [each.name for each in message.fields]
        fields = [field for name in names if (field := self._field(message, name)) is not None]
        numbers = [field.number for field in fields if field.kind is not Kind.PAYLOAD]
        if len(fields) < len(names) or numbers != sorted(each.number for each in message.fields):
            return None
        return Shape(cls, place.number, tuple(fields))

    def _field(self, message: Any, name: str) -> Field | None:
        if name in _PAYLOAD_FIELD_NAMES:
            return Field(name, 0, Kind.PAYLOAD)
        described = message.fields_by_name[name]
        # The releases of protobuf have no common attribute that tells this.
        is_repeated = hasattr(getattr(GetMessageClass(message)(), name), "extend")
        kind = (_REPEATED_KINDS if is_repeated else _SINGULAR_KINDS).get(described.type)
        if kind is Kind.MESSAGES and name in self._row_widths and (row := self.of(tuple, described)):
            checked = partial(checked_row, name, self._row_widths[name])
            return Field(name, described.number, kind, row._replace(to_tuple=_wrap, from_tuple=checked))
        if kind in (Kind.MESSAGE, Kind.MESSAGES):
            inner = self.of(self._nested_classes[name], described) if name in self._nested_classes else None
            if inner is not None and is_dataclass(inner.cls):
                to_tuple = attrgetter(*[each.name for each in inner.fields])
                inner = inner._replace(to_tuple=to_tuple, from_tuple=inner.cls)
            return inner and Field(name, described.number, kind, inner)
        return None if kind is None else Field(name, described.number, kind, None, self._converters.get(name))
