"""The log of a node: lines for people or JSON for programs, and a level for each area.

An area is a few modules that tell of the same thing. The levels of the areas are a global parameter of the cluster. So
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

LEVELS = ("debug", "info", "warning", "error")
PARAMETER = "log_levels"
"""The global parameter. Its value names areas and levels, such as `{"logins": "debug"}`."""


class Area(NamedTuple):
    """What a part of the log tells.

    Args:
        tells: in words.
        modules: whose lines belong to it, and those of the modules below them.
    """

    description: str
    modules: tuple[str, ...]


AREAS = {
    "logins": Area(
        "who was not let in; with debug, also who was",
        ("node.auth.failed_logins", "node.auth.authenticator", "node.auth.oauth"),
    ),
    "changes": Area(
        "who has changed what",
        (
            "node.management.administration",
            "node.runtime.default_user",
            "node.management.definitions",
            "node.management.stats",
            "node.runtime.load_definitions",
        ),
    ),
    "clients": Area("connections that a node had to end", ("node.net",)),
    "cluster": Area(
        "leaders, alarms, and the links between nodes",
        ("cluster", "node.runtime.bootstrap_status", "node.runtime.monitor"),
    ),
    "disk": Area(
        "what is wrong with a disk, and how a node heals", ("node.runtime.recovery", "node.storage")
    ),
    "tls": Area("certificates", ("node.net.tls",)),
    "node": Area("how a node starts and ends", ("node", "node.net.sockets", "node.storage.data_directory")),
}


def configure(level: str, shape: Literal["text", "json"], node: str) -> "Levels":
    """Let this process write its log to stderr. Args: level: of all areas. node: its name."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(_Lines() if shape == "text" else _Json(node))
    logging.basicConfig(level=level.upper(), handlers=[handler])
    return Levels(level)


class Levels:
    """The levels of all areas. Args: usual: of an area for which nobody has set one."""

    def __init__(self, usual: str) -> None:
        self._usual = usual
        self._followed: Any = None
        self.follow({})

    def follow(self, wanted: Any) -> None:
        """Use the levels that the parameter has now. What makes no sense in it is as if it was not there."""
        if wanted == self._followed:
            return
        self._followed = wanted
        levels = wanted if isinstance(wanted, Mapping) else {}
        for name, area in AREAS.items():
            level = levels.get(name)
            for module in area.modules:
                logging.getLogger(module).setLevel((level if level in LEVELS else self._usual).upper())


def check_levels(wanted: Any) -> None:
    """Raise 406 unless this is a value for the parameter."""
    if not isinstance(wanted, Mapping):
        raise PreconditionFailed(f"{PARAMETER} must be an object of areas and levels")
    for area, level in wanted.items():
        if area not in AREAS:
            raise PreconditionFailed(f"the log has no area {area!r}, but {', '.join(AREAS)}")
        if level not in LEVELS:
            raise PreconditionFailed(f"the level of {area} must be one of {', '.join(LEVELS)}")


@cache
def area_of(module: str) -> str:
    """The area of a module; for a library, its own name."""
    found = {
        own: name
        for name, area in AREAS.items()
        for own in area.modules
        if f"{module}.".startswith(f"{own}.")
    }
    return found[max(found, key=len)] if found else module.partition(".")[0]


class _Lines(logging.Formatter):
    def __init__(self) -> None:
        super().__init__("%(asctime)s %(levelname)s %(area)s: %(message)s")

    def format(self, record: logging.LogRecord) -> str:
        record.area = area_of(record.name)
        return super().format(record)


class _Json(logging.Formatter):
    def __init__(self, node: str) -> None:
        super().__init__()
        self._node = node

    def format(self, record: logging.LogRecord) -> str:
        line = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds"),
            "level": record.levelname.lower(),
            "node": self._node,
            "area": area_of(record.name),
            "message": record.getMessage(),
        }
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)
        return json.dumps(line, ensure_ascii=False)
