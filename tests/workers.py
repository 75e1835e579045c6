"""A plugin of pytest that runs the tests in several processes: `-p tests.workers --workers=4`.

The tests are collected once, and the workers are forks of the process that has done so. Each worker takes one file at
a time, because the tests of a file may share a cluster. All reports go to the first process.
"""

import gc
import multiprocessing
from collections.abc import Iterator, Sequence
from itertools import chain, pairwise
from multiprocessing.connection import Connection, wait
from pathlib import Path

import pytest
from _pytest import runner

_FORKS = multiprocessing.get_context("fork")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--workers", type=int, default=0, metavar="N", help="the processes that run the tests")


def pytest_runtestloop(session: pytest.Session) -> bool | None:
    """A worker that dies fails its test. What else it had taken runs in another round."""
    count = session.config.option.workers
    if count < 2 or session.testsfailed or session.config.option.collectonly:
        return None
    session.config._tmp_path_factory.getbasetemp()  # or each worker would make one, and delete the others'
    gc.freeze()  # so that no process walks the collected tests, or copies their pages
    left = session.items
    while left:
        ended = Round(session, left).run(count)
        if session.shouldfail or not ended:
            raise session.Failed(session.shouldfail or "the workers have died before their first test")
        left = [item for item in left if item not in ended]
    return True


def costly_files_first(items: Sequence[pytest.Item]) -> list[list[pytest.Item]]:
    """The tests by file, in an order that lets the workers end together."""
    files: dict[Path, list[pytest.Item]] = {}
    for item in items:
        files.setdefault(item.path, []).append(item)

    def cost(tests: list[pytest.Item]) -> tuple[bool, int]:
        return any(each.get_closest_marker("starts_early") for each in tests), len(tests)

    return sorted(files.values(), key=cost, reverse=True)


class Round:
    """Forks the workers, and passes their reports to pytest. Both sides know a test by its `id`."""

    def __init__(self, session: pytest.Session, items: Sequence[pytest.Item]) -> None:
        self._session, self._config = session, session.config
        self._items = {id(item): item for item in items}
        self._files = costly_files_first(items)
        self._taken_count = _FORKS.Value("i", 0)
        self._ended: set[pytest.Item] = set()

    def run(self, count: int) -> set[pytest.Item]:
        """Returns the tests that have ended."""
        workers = dict(self._fork() for _ in range(min(count, len(self._files))))
        running: dict[Connection, pytest.Item] = {}
        try:
            while workers:
                for pipe in wait(workers):
                    match _receive(pipe):
                        case int(test):
                            running[pipe] = self._items[test]
                        case list(reports):
                            self._report(running.pop(pipe), list(map(self._decode, reports)))
                        case None:
                            worker = workers.pop(pipe)
                            worker.join()
                            pipe.close()
                            if item := running.pop(pipe, None):
                                self._report(item, [_death(item, worker.exitcode)])
        finally:
            for pipe, worker in workers.items():  # after Ctrl-C, which they have got too
                pipe.close()
                worker.join()
        return self._ended

    def _fork(self) -> tuple[Connection, multiprocessing.Process]:
        ours, theirs = _FORKS.Pipe(duplex=False)
        worker = _FORKS.Process(target=self._work, args=(ours, theirs))
        worker.start()
        theirs.close()
        return ours, worker

    def _decode(self, report: dict[str, object]) -> pytest.TestReport:
        return self._config.hook.pytest_report_from_serializable(config=self._config, data=report)

    def _report(self, item: pytest.Item, reports: list[pytest.TestReport]) -> None:
        hooks = self._config.hook
        hooks.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        for report in reports:
            hooks.pytest_runtest_logreport(report=report)
        hooks.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
        self._ended.add(item)
        if self._session.shouldfail:
            self._taken_count.value = len(self._files)

    def _work(self, other_end: Connection, pipe: Connection) -> None:
        """The life of a worker."""
        other_end.close()
        plugins = self._config.pluginmanager
        capture = plugins.getplugin("capturemanager")  # its files are still those of all workers
        capture.stop_global_capturing()
        capture.start_global_capturing()
        capture.suspend_global_capture()
        plugins.register(Sender(pipe))
        try:
            for item, following in pairwise(chain(self._take_tests(), [None])):
                self._config.hook.pytest_runtest_protocol(item=item, nextitem=following)
        except KeyboardInterrupt, BrokenPipeError:
            runner.pytest_sessionfinish(self._session)  # ends the fixtures, and so their nodes
        else:
            pipe.send(None)

    def _take_tests(self) -> Iterator[pytest.Item]:
        while True:
            with self._taken_count.get_lock():
                index = self._taken_count.value
                self._taken_count.value += 1
            if index >= len(self._files):
                return
            yield from self._files[index]


class Sender:
    """Runs a test in a worker. It sends which test begins, and then that test's reports."""

    def __init__(self, pipe: Connection) -> None:
        self._pipe = pipe

    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> bool:
        self._pipe.send(id(item))
        reports = runner.runtestprotocol(item, log=False, nextitem=nextitem)
        encode = item.config.hook.pytest_report_to_serializable
        self._pipe.send([encode(config=item.config, report=each) for each in reports])
        return True


def _receive(pipe: Connection) -> int | list[dict[str, object]] | None:
    """None if the worker has ended."""
    try:
        return pipe.recv()
    except EOFError:
        return None


def _death(item: pytest.Item, exit_code: int | None) -> pytest.TestReport:
    text = f"the worker has died in this test, with the exit code {exit_code}"
    return pytest.TestReport(item.nodeid, item.location, {}, "failed", text, "call")
