"""`rabbitmq-plugins`: edits the file enabled_plugins, and has a running node follow it."""

import os
from pathlib import Path

from node.cli.rabbitmq_tools.api import EXIT_UNAVAILABLE, EXIT_USAGE, Failure, split_options, warn
from node.cli.rabbitmq_tools.processes import ask_processes
from node.config.rabbitmq_plugins import (
    PLUGINS_BUILT_IN,
    PLUGINS_BY_PROTOCOL,
    PLUGINS_WITH_PORTS,
    running_plugins,
)
from node.config.textfile import read_text
from node.runtime.rabbitmq_compat.conf_keys import plugins_of
from node.storage import fsync
from node.system.local_secret import addresses_file, local_node

SHORT_OPTIONS = {
    "-q": "quiet",
    "-s": "silent",
    "-m": "minimal",
    "-e": "enabled",
    "-E": "enabled",
    "-n": "node",
}
SWITCHES = {"quiet", "silent", "minimal", "enabled", "implicitly_enabled", "offline", "online"}
PLUGINS_NEEDING_RESTART = ("rabbitmq_auth_backend_", "rabbitmq_event_exchange")


def run(arguments: list[str]) -> None:
    words, options = split_options(arguments, short=SHORT_OPTIONS, switches=SWITCHES)
    command, *names = words or [""]
    file = Path(os.environ.get("RABBITMQ_ENABLED_PLUGINS_FILE") or "/etc/rabbitmq/enabled_plugins")
    listed = set(plugins_of(read_text(file), str(file)) if file.exists() else ())
    running = _running_plugins()
    enabled = running | (listed & PLUGINS_WITH_PORTS)
    if command == "list":
        for name in sorted(enabled if "enabled" in options else enabled | PLUGINS_WITH_PORTS):
            if all(part.strip("^$") in name for part in names):
                state = "E*" if name in running else "E " if name in enabled else "  "
                print(name if "minimal" in options else f"[{state}] {name}")
    elif command == "is_enabled":
        if missing := [name for name in names if name not in running]:
            raise Failure(f"These plugins are not enabled: {', '.join(missing)}", EXIT_UNAVAILABLE)
    elif command in ("enable", "set", "disable"):
        wanted = _wanted_plugins(command, set(names), listed)
        if (wanted == listed or _write(file, wanted)) and "offline" not in options:
            _apply(file, before=listed, wanted=wanted)
    else:
        raise Failure(
            "this is Warren, whose commands are enable, disable, set, list and is_enabled", EXIT_USAGE
        )


def _wanted_plugins(command: str, names: set[str], listed: set[str]) -> set[str]:
    """What a node cannot do is named, and stops no build or start script."""
    known = names & (PLUGINS_BUILT_IN | PLUGINS_WITH_PORTS)
    if command != "disable" and names - known:
        warn(f"rabbitmq-plugins: Warren does not have these plugins: {' '.join(sorted(names - known))}")
    if command == "disable" and names & PLUGINS_BUILT_IN:
        warn(
            f"rabbitmq-plugins: these are built in, and stay on: {' '.join(sorted(names & PLUGINS_BUILT_IN))}"
        )
    if os.environ.get("RABBITMQ_ENABLED_PLUGINS"):
        warn("rabbitmq-plugins: this has no effect while RABBITMQ_ENABLED_PLUGINS is set")
    dependants = {dependant for plugin, dependant in PLUGINS_BY_PROTOCOL.values() if plugin in names}
    return {"enable": listed | known, "set": known, "disable": listed - names - dependants}[command]


def _write(file: Path, plugins: set[str]) -> bool:
    try:
        fsync.overwrite(file, f"[{','.join(sorted(plugins))}].\n".encode(), is_public=True)
    except OSError as error:
        remedy = "name the plugins in RABBITMQ_ENABLED_PLUGINS"
        if isinstance(error, PermissionError) and os.geteuid() != 0:
            remedy = f"use the tag of the image that ends in -root, or {remedy}"
        warn(f"rabbitmq-plugins: {file}: {error.strerror}: {remedy}")
        return False
    return True


def _apply(file: Path, *, before: set[str], wanted: set[str]) -> None:
    """A change that the node refuses is undone, because the node would not start with it either.

    A process that is still starting reads the file by itself.
    """
    try:
        answers = ask_processes("plugins") if (before | wanted) & PLUGINS_WITH_PORTS else []
        if errors := [each.error for each in answers if each.error]:
            if wanted != before and _write(file, before):
                ask_processes("plugins")
            raise Failure(f"the plugins stay as they were: {errors[0]}")
    except (OSError, ValueError) as error:
        warn(f"rabbitmq-plugins: the node did not answer ({error}), so its ports change at its next start")
        return
    for note in answers[0].notes if answers else ():
        warn(f"rabbitmq-plugins: {note}")
    for protocol, plugins in PLUGINS_BY_PROTOCOL.items() if answers else ():
        if (
            before.intersection(plugins)
            and wanted.isdisjoint(plugins)
            and _running_plugins().intersection(plugins)
        ):
            warn(f"rabbitmq-plugins: {protocol} stays on, because a variable or a setting of Warren opens it")
    if local_node() and (
        late := sorted(name for name in before ^ wanted if name.startswith(PLUGINS_NEEDING_RESTART))
    ):
        warn(f"rabbitmq-plugins: these change at the next start of the node: {' '.join(late)}")


def _running_plugins() -> frozenset[str]:
    listeners = addresses_file().read_text().splitlines()[0].split() if local_node() is not None else []
    return running_plugins(each.partition("=")[0] for each in listeners)
