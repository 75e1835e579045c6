"""What a node writes to its log: the formats of a line, and the level of each area."""

import json
import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.errors import PreconditionFailed
from node.system import logs

ROOT = Path(__file__).parents[2]
LOGGERS = {
    "changes": [
        "node.management.administration",
        "node.management.api.resources.config.parameters",
        "node.management.api.resources.recovery",
        "node.management.api.warnings",
        "node.management.backups",
        "node.management.definitions.importer",
        "node.runtime.default_user",
        "node.runtime.load_definitions",
    ],
    "clients": ["node.net.listener", "node.net.paced_input", "node.net.remains"],
    "cluster": [
        "cluster.driver",
        "cluster.transport.dialer",
        "cluster.transport.peer_connection",
        "cluster.transport.servicer",
        "node.runtime.bootstrap_status",
        "node.runtime.monitor",
        "node.runtime.removal",
        "node.runtime.standby.blank_node",
        "node.runtime.standby.api",
        "node.runtime.standby.following",
        "node.runtime.standby.other_site",
        "node.runtime.standby.promotion",
    ],
    "disk": [
        "node.runtime.damage.opening",
        "node.runtime.damage.room",
        "node.runtime.damage.sole_copy",
        "node.storage.bit_flips",
        "node.runtime.resync",
        "node.runtime.restored_start",
        "node.storage.crash_marker",
        "node.storage.prefetcher",
        "node.storage.shrinker",
        "node.storage.scrub.state",
        "node.runtime.scrub.scrubber",
        "node.storage.roster_file",
        "node.storage.salvage",
        "node.storage.site_record",
        "node.storage.spill_file",
    ],
    "links": ["node.net.outbound.receiver", "node.runtime.links"],
    "logins": [
        "node.auth.authenticator",
        "node.auth.failed_logins",
        "node.auth.oauth.key_ring",
        "node.auth.oauth.tokens",
        "node.auth.remote.http_service",
        "node.auth.remote.server",
    ],
    "node": [
        "node.runtime.processes.directories",
        "node.runtime.processes.supervisor",
        "node.app",
        "node.runtime.client_ports",
        "node.management.http.malformed_requests",
        "node.net.sockets",
        "node.runtime.bootstrap",
        "node.runtime.check",
        "node.runtime.guest_warning",
        "node.runtime.local_roster",
        "node.runtime.otlp.exporter",
        "node.runtime.otlp.settings",
        "node.runtime.out_of_memory",
        "node.runtime.resource_alarms",
        "node.runtime.start_swap",
        "node.runtime.rabbitmq_compat.image",
        "node.runtime.rabbitmq_compat.live_plugins",
        "node.runtime.rabbitmq_compat.maintenance",
        "node.runtime.rabbitmq_compat.tool_socket",
        "node.runtime.startup",
        "node.storage.data_directory",
        "node.system.file_descriptors",
    ],
    "tls": ["node.net.tls.contexts", "node.net.tls.watched_files"],
}
"""Every module that logs, by area."""


@pytest.fixture(autouse=True)
def restore_levels() -> Iterator[None]:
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
        ("cluster.transport.peer_connection", "cluster"),
        ("aiohttp.server", "aiohttp"),
    ],
)
def test_area_of_a_line_is_that_of_its_module(module: str, area: str) -> None:
    assert logs.area_of(module) == area


def test_every_logger_keeps_its_area() -> None:
    """Operators filter by area, and an area follows from the module's name: moving a module must not change it."""
    files = [file for package in ("node", "cluster") for file in (ROOT / package).rglob("*.py")]
    modules = [
        ".".join(file.relative_to(ROOT).with_suffix("").parts)
        for file in files
        if "getLogger(__name__)" in file.read_text()
    ]
    expected = {module: area for area, members in LOGGERS.items() for module in members}
    assert {module: logs.area_of(module) for module in modules} == expected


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
def test_invalid_levels_are_refused_and_change_nothing(value: Any) -> None:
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
        logging.root.handlers[0].flush()
    finally:
        logging.root.handlers[:] = before
    (line,) = capsys.readouterr().err.splitlines()
    event = json.loads(line)
    assert event["time"].endswith("+00:00")
    assert event["exception"].endswith("ValueError: of ours")
    del event["time"], event["exception"]
    assert event == {"level": "error", "node": "n1", "area": "clients", "message": "client a\nb"}


def test_name_cannot_forge_a_line_but_a_traceback_keeps_its_own() -> None:
    error = ValueError("why")
    record = logging.LogRecord("node", logging.ERROR, "", 0, "é %s", ("a\nb\x1b",), (ValueError, error, None))
    first, second = logs.formatter_of("text", "n1").format(record).splitlines()
    assert (first.partition(": ")[2], second) == ("é a\\nb\\u001b", "ValueError: why")
