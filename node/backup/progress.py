"""How work on a backup tells its user what it is doing."""

from typing import Protocol


class ProgressReporter(Protocol):
    def begin(self, step: str, total: int) -> None:
        """A step begins. Only the share of `total` that is done is shown, so any unit will do."""

    def advance(self, done: int) -> None:
        """So much more is done."""

    def note(self, text: str) -> None:
        """Something that the user must know, though the work goes on."""
