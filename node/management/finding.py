"""What an alarm, the doctor or the preview of a change finds, and text that knows where it names a tenant's things."""

from collections.abc import Container, Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple


class Subject(NamedTuple):
    """A queue, link or user that a text tells of from `start` to `end`. Readers outside its vhost get `redacted`."""

    kind: str
    vhost: str
    name: str
    start: int
    end: int
    redacted: str


@dataclass(slots=True, frozen=True)
class Text:
    """Join it with `+`. A format string would lose the subjects, so it gets none of their names."""

    full: str = ""
    subjects: tuple[Subject, ...] = ()

    def __add__(self, other: Text | str) -> Text:
        other, offset = Text(other) if isinstance(other, str) else other, len(self.full)
        shifted = [each._replace(start=each.start + offset, end=each.end + offset) for each in other.subjects]
        return Text(self.full + other.full, (*self.subjects, *shifted))

    def __radd__(self, other: str) -> Text:
        return Text(other) + self

    def __repr__(self) -> str:
        return self.render(())

    def render(self, vhosts: Container[str]) -> str:
        """For a reader who may enter only these virtual hosts."""
        text = self.full
        for subject in reversed(self.subjects):
            if subject.vhost not in vhosts:
                text = text[: subject.start] + subject.redacted + text[subject.end :]
        return text


class Finding(NamedTuple):
    """Something that is wrong. Following `remedy` ends it, and harms nothing else.

    Args:
        problem: in an alarm, it ends with the punctuation that leads to `remedy`.
        since_ms: None if an alarm dates from the first poll that found it.
        down: see `AlarmStatus`.
        commands: ready for a shell, from `warren_command`. They follow the remedy, or do its first part.
    """

    problem: Text | str
    remedy: Text | str = ""
    since_ms: int | None = None
    down: tuple[str, ...] = ()
    commands: Sequence[str] = ()

    @property
    def text(self) -> Text:
        return Text() + self.problem + " " + self.remedy

    def show(self, problem_field: str = "problem") -> dict[str, str | list[str]]:
        """In JSON, for a reader who may see all that it names."""
        problem, remedy = Text() + self.problem, Text() + self.remedy
        return {problem_field: problem.full, "remedy": remedy.full, "commands": list(self.commands)}


def mention(kind: str, phrase: str, *, vhost: str, name: str, public: str = "") -> Text:
    """A phrase in any words that only the readers of `vhost` see. The others learn its kind, followed by `public`."""
    return Text(phrase, (Subject(kind, vhost, name, 0, len(phrase), f"a {kind} of another vhost{public}"),))


def join_with_commas(texts: Iterable[Text | str]) -> Text:
    return sum([Text(", " if index else "") + text for index, text in enumerate(texts)], Text())
