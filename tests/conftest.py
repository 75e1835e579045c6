"""Options that all tests share."""

import gc
import os
from collections.abc import Generator, Iterator

import pytest
from hypothesis import HealthCheck, settings

from node.cli import main
from tests.sweeps import examples

# How long an example takes is the machine's affair: on a busy one hypothesis would fail tests that are right.
# In CI the examples are always the same, so that a change fails only for what it broke.
settings.register_profile(
    "warren",
    max_examples=examples(100),
    deadline=None,
    derandomize=bool(os.environ.get("CI")),
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("warren")

# Python looks for cycles after every 700 new objects, and so keeps walking all modules and collected tests.
gc.set_threshold(50_000)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--rewrite", action="store_true", help="rewrite golden files instead of comparing")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Captured logs have a client's bytes as surrogates, on which xdist would end the whole run."""
    report = yield
    report.sections = [
        (name, text.encode(errors="backslashreplace").decode()) for name, text in report.sections
    ]
    return report


@pytest.fixture(scope="module")
def one_parser() -> Iterator[None]:
    """Building the parser is nine tenths of the cost of a command that runs in this process."""
    parser = main._parser()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(main, "_parser", lambda **_: parser)
        yield
