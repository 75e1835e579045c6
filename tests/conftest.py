"""Options that all tests share."""

import gc
import logging
import os
import sys
from collections.abc import Generator, Iterator

import pytest
from hypothesis import HealthCheck, settings

from node.cli import main
from node.errors import InternalError
from node.session.faults import UNEXPECTED, Faults
from node.system.logs import AREAS
from tests.leftovers import freeze_heap
from tests.own_contexts import hide_own_contexts
from tests.sweeps import IS_WHOLE, examples, mark_repeats

# These support modules judge results, so their failures must show the values, as those of a test do.
pytest.register_assert_rewrite(
    "tests.broker.queues.moved_queue",
    "tests.broker.queues.stream_scene",
    "tests.cluster.multiraft.hosts",
    "tests.cluster.repair.scenes",
    "tests.links.queue_to_queue",
    "tests.sim.scenarios.backed_up",
    "tests.sim.scenarios.moving",
)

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

hide_own_contexts()

# Python looks for cycles after every 700 new objects, and so keeps walking all modules and collected tests.
gc.set_threshold(50_000)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--rewrite", action="store_true", help="rewrite golden files instead of comparing")


@pytest.hookimpl(tryfirst=True)  # before `-m` selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    if not IS_WHOLE:
        mark_repeats(items)


def pytest_runtest_teardown(nextitem: pytest.Item | None) -> None:
    """After a process's last test, one collection finds the unclosed resources among frozen objects."""
    # aiohttp caches its last 1,024 handlers, and each of them keeps the whole node of a test alive.
    if web_app := sys.modules.get("aiohttp.web_app"):
        web_app._cached_build_middleware.cache_clear()
    if nextitem is None:
        gc.unfreeze()
        freeze_heap()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """A node goes on after a bug, but the test fails with it, unless it is marked `plants_faults`."""
    if item.get_closest_marker("plants_faults"):
        return (yield)
    causes: list[Exception] = []
    report = Faults.report

    def note(faults: Faults, owner_kind: str, cause: Exception) -> InternalError:
        error = report(faults, owner_kind, cause)
        if error.text.startswith(UNEXPECTED):  # any other is damage, which tests cause on purpose
            causes.append(error.__cause__)
        return error

    Faults.report = note
    try:
        return (yield)
    finally:
        Faults.report = report
        if causes:
            raise causes[0]


@pytest.fixture
def no_system_cas(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each new TLS context would read them all, and no server of a test has its certificate from one."""
    monkeypatch.setenv("SSL_CERT_FILE", os.devnull)


@pytest.fixture(scope="module")
def one_parser() -> Iterator[None]:
    """Building the parser is nine tenths of the cost of a command that runs in this process."""
    parser = main._parser()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(main, "_parser", lambda _words: parser)
        yield


@pytest.fixture(scope="module", autouse=True)
def _frozen_heap() -> None:
    """Free the clusters of the file before, and spare this file's collections the modules and collected tests."""
    freeze_heap()


@pytest.fixture(scope="module", autouse=True)
def _log_levels() -> Iterator[None]:
    """A node sets the levels of its whole process. They must not decide what a later file's tests capture."""
    loggers = [logging.root, *[logging.getLogger(name) for area in AREAS.values() for name in area.modules]]
    levels = [logger.level for logger in loggers]
    yield
    for logger, level in zip(loggers, levels, strict=True):
        if logger.level != level:
            logger.setLevel(level)
