"""The table in which a stream keeps something for each name that clients choose."""

from collections.abc import Container
from sys import getsizeof
from typing import Final, TypeVar

_NAME_BYTES: Final = 48
"""What the object of a name takes beside its characters."""
_VALUE_BYTES: Final = 128
"""A tuple of a number and the time of its last use."""

_Value = TypeVar("_Value", bound=tuple[int, int])


class NameTable(dict[bytes, _Value]):
    """Read it like a dict, but change it only with these methods, which count its size and note what is to be saved.

    Attributes:
        dirty: the names that were put or forgotten since the last checkpoint.
    """

    __slots__ = ("_characters", "_dirty_characters", "dirty")

    def __init__(self) -> None:
        self.dirty: dict[bytes, None] = {}
        self._characters = self._dirty_characters = 0

    @property
    def size_bytes(self) -> int:
        """The memory that it takes. Each dirty name counts again, because it may be another object."""
        tables = getsizeof(self) + getsizeof(self.dirty)
        names = (len(self) + len(self.dirty)) * _NAME_BYTES + self._characters + self._dirty_characters
        return tables + names + len(self) * _VALUE_BYTES

    def put(self, name: bytes, value: _Value) -> None:
        if name not in self:
            self._characters += len(name)
        self[name] = value
        if name not in self.dirty:
            self.dirty[name] = None
            self._dirty_characters += len(name)

    def restore(self, name: bytes, value: _Value) -> None:
        """Add a name that is saved."""
        self._characters += len(name)
        self[name] = value

    def forget(self, name: bytes) -> bool:
        """Returns whether it had the name."""
        if name not in self:
            return False
        self.put(name, self[name])
        del self[name]
        self._characters -= len(name)
        if not self:
            self.clear()  # a dict does not shrink by itself
        return True

    def forget_unused(self, before_ms: int, in_use: Container[bytes] = ()) -> int:
        """Forget the names whose time is earlier, and return their number."""
        unused = [name for name, (_, ts) in self.items() if ts < before_ms and name not in in_use]
        for name in unused:
            self.forget(name)
        kept = dict(self.items())
        self.clear()
        self.update(kept)
        return len(unused)

    def take_dirty(self) -> dict[bytes, None]:
        dirty, self.dirty, self._dirty_characters = self.dirty, {}, 0
        return dirty
