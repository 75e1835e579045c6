"""What the check of an alarm finds, as text that knows where it names the things of a virtual host."""

from collections.abc import Container, Iterable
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

    def __add__(self, other: "Text | str") -> "Text":
        other, offset = Text(other) if isinstance(other, str) else other, len(self.full)
        shifted = [each._replace(start=each.start + offset, end=each.end + offset) for each in other.subjects]
        return Text(self.full + other.full, (*self.subjects, *shifted))

    def __radd__(self, other: str) -> "Text":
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
    """`problem` ends with the punctuation that leads to `remedy`. Following the remedy ends the alarm.

    Without `since_ms`, the alarm dates from the first poll that found it. For `down`, see `AlarmStatus`.
    """

    problem: Text | str
    remedy: Text | str
    since_ms: int | None = None
    down: tuple[str, ...] = ()

    @property
    def text(self) -> Text:
        return Text() + self.problem + " " + self.remedy


def mention(kind: str, phrase: str, *, vhost: str, name: str, public: str = "") -> Text:
    """A phrase in any words that only the readers of `vhost` see. The others learn its kind, followed by `public`."""
    return Text(phrase, (Subject(kind, vhost, name, 0, len(phrase), f"a {kind} of another vhost{public}"),))


def join_with_commas(texts: Iterable[Text | str]) -> Text:
    return sum([Text(", " if index else "") + text for index, text in enumerate(texts)], Text())
