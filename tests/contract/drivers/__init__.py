"""A module for each protocol, with the name of its package in node/protocols/. It lists its `DIALECTS`."""

from importlib import import_module

import pytest

from node.runtime.protocols import PROTOCOLS
from tests.contract.driver import Dialect


def dialects() -> list[Dialect]:
    """Of all protocols that a node serves. Raises ImportError for one without a driver."""
    return [dialect for name in PROTOCOLS for dialect in import_module(f"{__name__}.{name}").DIALECTS]


def main_dialects() -> list[Dialect]:
    """One for each column of the table of guarantees."""
    return [dialect for dialect in dialects() if not dialect.is_long]


def as_params(chosen: list[Dialect]) -> list[object]:
    """For `parametrize` or a fixture. `make test` takes only the main ones."""
    return [pytest.param(each, marks=[pytest.mark.long] * each.is_long) for each in chosen]
