"""A sweep repeats one test for many seeds or parameters. TEST_SWEEPS=1 runs all of them; else a sample runs."""

import os
from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Mapping

import pytest

IS_WHOLE = bool(os.environ.get("TEST_SWEEPS"))


def sweep[T](cases: Iterable[T], *, sample: Iterable[T]) -> list[T]:
    """The cases that this run takes."""
    whole, few = list(cases), list(sample)
    assert few and all(each in whole for each in few), "the whole sweep must include its sample"
    return whole if IS_WHOLE else few


def mark_repeats(items: list[pytest.Item]) -> None:
    """Of a test with the mark `rotates` or `each_choice`, mark those cases `long` that its sample does not need."""
    turns = Counter[Hashable]()
    for cases in _quick_cases(items, "rotates"):
        name, count = cases[0].get_closest_marker("rotates").args
        chosen = {item: id(item.callspec.params.get(name)) for item in cases}
        values, file = list(dict.fromkeys(chosen.values())), cases[0].path
        if len(values) > count:
            kept = {values[(turns[file] + step) % len(values)] for step in range(count)}
            turns[file] += count
            _mark_long(item for item in cases if chosen[item] not in kept)
    for cases in _quick_cases(items, "each_choice"):
        _mark_long(set(cases).difference(_covering({item: _choices(item) for item in cases})))


def _quick_cases(items: list[pytest.Item], mark: str) -> Iterable[list[pytest.Item]]:
    """For each test that has parameters and this mark."""
    tests: dict[str, list[pytest.Item]] = {}
    for item in items:
        if (
            hasattr(item, "callspec")
            and item.get_closest_marker(mark)
            and not item.get_closest_marker("long")
        ):
            tests.setdefault(item.nodeid.partition("[")[0], []).append(item)
    return tests.values()


def _mark_long(items: Iterable[pytest.Item]) -> None:
    for item in items:
        item.add_marker(pytest.mark.long)


def _choices(item: pytest.Item) -> set[Hashable]:
    """One for each `parametrize` and for each fixture with parameters. Values need not be hashable."""
    values = {name: (name, id(value)) for name, value in item.callspec.params.items()}
    rows = [mark.args[0] for mark in item.iter_markers("parametrize") if isinstance(mark.args[0], tuple)]
    return {tuple(map(values.pop, names)) for names in rows} | set(values.values())


def _covering[T](cases: Mapping[T, set[Hashable]]) -> Iterator[T]:
    """A few cases that together have each choice, and use the choices of a parameter about equally often."""
    uses, wanted = Counter[Hashable](), set().union(*cases.values())
    while uses.keys() != wanted:
        case = min(cases, key=lambda each: sorted(uses[choice] for choice in cases[each]))
        uses.update(cases[case])
        yield case


def seed_batches(*, quick: int, long: int, size: int) -> list[object]:
    """Ranges of seeds as parameters. The long ones come in batches, so that none nears the time limit of a test."""
    batches = [range(first, min(first + size, long)) for first in range(quick, long, size)]
    return [range(quick), *(pytest.param(batch, marks=pytest.mark.long) for batch in batches)]


def examples(count: int) -> int:
    """How many examples Hypothesis or a fuzzer draws in this run."""
    return count if IS_WHOLE else count // 4
