"""`warren logs`: how much the nodes write to their logs, for each area."""

import argparse
from typing import Any

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_group
from node.cli.listing import show_fields
from node.cli.output import print_line
from node.system.logs import AREAS, LEVELS, LEVELS_PARAMETER

_COLUMNS = {"AREA": "area", "LEVEL": "level", "DESCRIPTION": "description"}


def add_logs(commands: Commands) -> None:
    group = add_group(commands, "logs", _list, "list the areas of the log, or change their levels")
    set_ = add_command(group, "set", _set, "set the log level of an area on all nodes", "logins debug")
    set_.add_argument("area", choices=list(AREAS), help="as `warren logs` lists them")
    set_.add_argument("level", choices=LEVELS, help="the lowest level of the lines that are written")
    clear = add_command(group, "clear", _clear, "use the level of the configuration again", "logins")
    clear.add_argument("area", choices=list(AREAS), help="as `warren logs` lists them")


def _levels(api: ApiClient) -> dict[str, Any]:
    for parameter in api.get("global-parameters"):
        if parameter["name"] == LEVELS_PARAMETER:
            return dict(parameter["value"])
    return {}


def _list(api: ApiClient, options: argparse.Namespace) -> None:
    levels = _levels(api)
    areas = [
        {"area": name, "level": levels.get(name), "description": area.description}
        for name, area in AREAS.items()
    ]
    show_fields(options, areas, _COLUMNS, of="areas")


def _set(api: ApiClient, options: argparse.Namespace) -> None:
    api.put(
        "global-parameters", LEVELS_PARAMETER, body={"value": {**_levels(api), options.area: options.level}}
    )
    print_line(f"all nodes write {options.area} from level {options.level} on")


def _clear(api: ApiClient, options: argparse.Namespace) -> None:
    levels = _levels(api)
    levels.pop(options.area, None)
    api.put("global-parameters", LEVELS_PARAMETER, body={"value": levels})
    print_line(f"{options.area} has the level of the configuration again")
