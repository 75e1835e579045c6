"""The log of a node: lines for people or JSON for programs, and a level for each area.

An area is a few modules with a common subject. The levels of the areas are a global parameter of the cluster. So
a change holds for all nodes, and also for those that start later.
"""

import json
import logging
import sys
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import cache
from typing import Any, Literal, NamedTuple

from node.errors import PreconditionFailed
from node.system.log_writer import LogWriter

LEVELS = ("debug", "info", "warning", "error")
LEVELS_PARAMETER = "log_levels"
"""The global parameter. Its value names areas and levels, such as `{"logins": "debug"}`."""


class Area(NamedTuple):
    """`modules` are prefixes: a logger belongs to the area with the longest one that matches."""

    description: str
    modules: tuple[str, ...]


AREAS = {
    "logins": Area(
        "failed logins; with debug, also successful ones",
        ("node.auth.failed_logins", "node.auth.authenticator", "node.auth.oauth", "node.auth.remote"),
    ),
    "changes": Area(
        "who has changed what",
        (
            "node.management.administration",
            "node.management.api",
            "node.management.backups",
            "node.runtime.default_user",
            "node.management.definitions",
            "node.runtime.load_definitions",
        ),
    ),
    "clients": Area("connections that a node had to end", ("node.net",)),
    "links": Area("shovels, federation and MQTT bridges", ("node.runtime.links", "node.net.outbound")),
    "cluster": Area(
        "members, leaders, alarms, and the links between nodes",
        (
            "cluster",
            "node.runtime.bootstrap_status",
            "node.runtime.monitor",
            "node.runtime.removal",
            "node.runtime.standby",
        ),
    ),
    "disk": Area(
        "disk faults, and recovery from them",
        (
            "node.runtime.damage",
            "node.runtime.resync",
            "node.runtime.restored_start",
            "node.runtime.scrub",
            "node.storage",
        ),
    ),
    "tls": Area("certificates", ("node.net.tls",)),
    "node": Area("startup and shutdown", ("node", "node.net.sockets", "node.storage.data_directory")),
}


def configure(level: str, log_format: Literal["text", "json"], node: str, process: str = "") -> Levels:
    """Log to stderr, with `level` as the default of all areas. `process`: its name, if the node has several."""
    handler = LogWriter(sys.stderr)
    handler.setFormatter(formatter_of(log_format, node, process))
    logging.basicConfig(level=level.upper(), handlers=[handler])
    return Levels(level)


def warn_always(logger: logging.Logger, text: str) -> None:
    """Warn at any log level, of a setting that does not act as it was written."""
    logger.handle(logger.makeRecord(logger.name, logging.WARNING, "", 0, "%s", (text,), None))


def formatter_of(log_format: Literal["text", "json"], node: str, process: str = "") -> logging.Formatter:
    """Both escape what is not printable, so that no name can forge a line or command a terminal."""
    return _TextFormatter(process) if log_format == "text" else _JsonFormatter(node, process)


class Levels:
    """The log levels of all areas."""

    def __init__(self, default: str) -> None:
        self._default = default
        self._applied: Any = None
        self.follow({})

    def follow(self, value: Any) -> None:
        """Apply the current value of the parameter. Invalid parts of it are ignored."""
        if value == self._applied:
            return
        self._applied = value
        levels = value if isinstance(value, Mapping) else {}
        for name, area in AREAS.items():
            level = levels.get(name)
            for module in area.modules:
                logging.getLogger(module).setLevel((level if level in LEVELS else self._default).upper())


def check_levels(value: Any) -> None:
    """Raise 406 unless this is a valid value for the parameter."""
    if not isinstance(value, Mapping):
        raise PreconditionFailed(f"{LEVELS_PARAMETER} must be an object of areas and levels")
    for area, level in value.items():
        if area not in AREAS:
            raise PreconditionFailed(f"the log has no area {area!r}, but {', '.join(AREAS)}")
        if level not in LEVELS:
            raise PreconditionFailed(f"the level of {area} must be one of {', '.join(LEVELS)}")


@cache
def area_of(module: str) -> str:
    """The area of a module; for a library, its own name."""
    areas = {
        own: name
        for name, area in AREAS.items()
        for own in area.modules
        if f"{module}.".startswith(f"{own}.")
    }
    return areas[max(areas, key=len)] if areas else module.partition(".")[0]


class _TextFormatter(logging.Formatter):
    def __init__(self, process: str) -> None:
        label = f"[{process}] " if process else ""
        super().__init__(f"%(asctime)s %(levelname)s {label}%(area)s: %(message)s")

    def format(self, record: logging.LogRecord) -> str:
        record.area = area_of(record.name)
        return super().format(record)

    def formatMessage(self, record: logging.LogRecord) -> str:  # noqa: N802 - a traceback follows it, and keeps its lines
        return _printable(super().formatMessage(record))


class _JsonFormatter(logging.Formatter):
    def __init__(self, node: str, process: str) -> None:
        super().__init__()
        self._node_fields = {"node": node, "process": process} if process else {"node": node}

    def format(self, record: logging.LogRecord) -> str:
        line = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds"),
            "level": record.levelname.lower(),
            **self._node_fields,
            "area": area_of(record.name),
            "message": record.getMessage(),
        }
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)
        return _printable(json.dumps(line, ensure_ascii=False))


def _printable(text: str) -> str:
    """With the escapes of JSON."""
    if text.isprintable():
        return text
    return "".join(each if each.isprintable() else json.dumps(each)[1:-1] for each in text)
