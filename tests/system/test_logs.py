"""What a node writes to its log: the shapes of a line, and the level of each area."""

import json
import logging
from collections.abc import Iterator
from typing import Any

import pytest

from node.errors import PreconditionFailed
from node.system import logs


@pytest.fixture(autouse=True)
def usual_levels() -> Iterator[None]:
    """The levels belong to the process, so they are put back."""
    modules = [module for area in logs.AREAS.values() for module in area.modules]
    before = {module: logging.getLogger(module).level for module in modules}
    yield
    for module, level in before.items():
        logging.getLogger(module).setLevel(level)


@pytest.mark.parametrize(
    ("module", "area"),
    [
        ("node.storage.journal.aio", "disk"),
        ("node.auth.failed_logins", "logins"),
        ("node.callersome", "node"),
        ("cluster.transport.link", "cluster"),
        ("aiohttp.server", "aiohttp"),
    ],
)
def test_area_of_a_line_is_that_of_its_module(module: str, area: str) -> None:
    assert logs.area_of(module) == area


def test_level_of_an_area_changes_and_comes_back() -> None:
    levels = logs.Levels("warning")
    logins, disk = logging.getLogger("node.auth.failed_logins"), logging.getLogger("node.storage.journal.aio")
    levels.follow({"logins": "debug"})
    assert (logins.getEffectiveLevel(), disk.getEffectiveLevel()) == (logging.DEBUG, logging.WARNING)
    levels.follow({})
    assert logins.getEffectiveLevel() == logging.WARNING


@pytest.mark.parametrize(
    "value", [None, 5, ["logins"], {"logins": "loud"}, {"logins": ["debug"]}, {"none": "debug"}]
)
def test_senseless_levels_are_refused_and_change_nothing(value: Any) -> None:
    """An import of definitions can bring them all the same."""
    with pytest.raises(PreconditionFailed):
        logs.check_levels(value)
    logs.Levels("info").follow(value)
    assert logging.getLogger("node.auth.failed_logins").level == logging.INFO


def test_json_has_one_event_a_line(capsys: pytest.CaptureFixture[str]) -> None:
    """Also with line ends in a name, and with a traceback."""
    before = logging.root.handlers[:]
    logging.root.handlers.clear()
    try:
        logs.configure("info", "json", "n1")
        try:
            raise ValueError("of ours")
        except ValueError:
            logging.getLogger("node.net.listener").exception("client %s", "a\nb")
    finally:
        logging.root.handlers[:] = before
    (line,) = capsys.readouterr().err.splitlines()
    event = json.loads(line)
    assert event["time"].endswith("+00:00")
    assert event["exception"].endswith("ValueError: of ours")
    del event["time"], event["exception"]
    assert event == {"level": "error", "node": "n1", "area": "clients", "message": "client a\nb"}
