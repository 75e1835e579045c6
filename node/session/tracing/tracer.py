"""The one place on a node that takes notes."""

from collections.abc import Callable

from node.session.tracing.notes import Note


class Tracer:
    """One for each node.

    Attributes:
        sampled_below: a message with a sampled `traceparent` is followed if its trace id ends in 32 bits below this.
    """

    def __init__(self) -> None:
        self.sampled_below = 0
        self._listener: Callable[[Note], None] | None = None

    def subscribe(self, listener: Callable[[Note], None], share: float) -> None:
        """Have the notes that end a span passed to an exporter, and follow this share of the sampled messages."""
        self._listener = listener
        self.sampled_below = round(share * (1 << 32))

    def note(self, note: Note) -> None:
        if note.span is not None and self._listener is not None:
            self._listener(note)
