"""How much of each generator is run."""

from collections.abc import Iterable
from typing import NamedTuple


class Size(NamedTuple):
    """`every`: of a list of cases, only each nth is run."""

    seeds: range
    every: int = 1

    def sample[T](self, cases: Iterable[T]) -> list[T]:
        return list(cases)[:: self.every]
