"""Tests of an alarm's advice: the alarm comes, the test does what its text says, and the alarm ends.

A command in that text that changes something also needs its row in tests/management/advice_table.py.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from node.management.finding import Finding

Wait = Callable[[Callable[[], object]], object]
"""Lets time pass until a condition holds."""


@contextmanager
def advice_of(
    name: str, text: Callable[[], Finding | str | None], wait: Wait = lambda _: None
) -> Iterator[str]:
    """Yield the text of an alarm. After the block, the alarm must end. `text` is None while it is off.

    test_alarm_table.py looks for a call with each alarm's name.
    """
    wait(text)
    raised = text()
    assert raised, f"the alarm {name} does not come"
    yield raised.text.full if isinstance(raised, Finding) else raised
    wait(lambda: not text())
    assert not text(), f"the alarm {name} stays"


def command_in(text: str, name: str) -> list[str]:
    """The arguments of the command `warren NAME ...` that a text recommends."""
    match = re.search(rf"`warren {name} ([^`]*)`", text)
    assert match, text
    return match[1].split()


def named_after(words: str, text: str) -> list[int]:
    """The ids of the simulated nodes that a text lists after these words."""
    match = re.search(rf"{words} (n\d+(?:(?:, | and )n\d+)*)", text)
    assert match, text
    return [int(number) for number in re.findall(r"\d+", match[1])]
