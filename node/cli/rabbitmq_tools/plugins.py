"""`rabbitmq-plugins`: edits the file enabled_plugins, which a node reads at its start."""

import os
from pathlib import Path

from node.cli.rabbitmq_tools.api import UNAVAILABLE, USAGE, Failure, local_node, split_options, warn
from node.config.rabbitmq_plugins import PLUGINS_BUILT_IN, PLUGINS_WITH_PORTS, running_plugins
from node.config.textfile import read_text
from node.runtime.rabbitmq_compat.conf_keys import plugins_of
from node.system.local_secret import addresses_file

SHORT = {"-q": "quiet", "-s": "silent", "-m": "minimal", "-e": "enabled", "-E": "enabled", "-n": "node"}
SWITCHES = {"quiet", "silent", "minimal", "enabled", "implicitly_enabled", "offline", "online"}


def run(arguments: list[str]) -> None:
    words, options = split_options(arguments, short=SHORT, switches=SWITCHES)
    command, *names = words or [""]
    file = Path(os.environ.get("RABBITMQ_ENABLED_PLUGINS_FILE") or "/etc/rabbitmq/enabled_plugins")
    listed = set(plugins_of(read_text(file), str(file)) if file.exists() else ())
    running = _running()
    enabled = running | (listed & PLUGINS_WITH_PORTS)
    if command == "list":
        for name in sorted(enabled if "enabled" in options else enabled | PLUGINS_WITH_PORTS):
            if all(part.strip("^$") in name for part in names):
                state = "E*" if name in running else "E " if name in enabled else "  "
                print(name if "minimal" in options else f"[{state}] {name}")
    elif command == "is_enabled":
        if missing := [name for name in names if name not in running]:
            raise Failure(f"These plugins are not enabled: {', '.join(missing)}", UNAVAILABLE)
    elif command in ("enable", "set", "disable"):
        _change(command, set(names), listed, file)
    else:
        raise Failure("this is Warren, whose commands are enable, disable, set, list and is_enabled", USAGE)


def _change(command: str, names: set[str], listed: set[str], file: Path) -> None:
    """What a node cannot do is named, and stops no build or start script."""
    known = names & (PLUGINS_BUILT_IN | PLUGINS_WITH_PORTS)
    if command != "disable" and names - known:
        warn(f"rabbitmq-plugins: Warren does not have these plugins: {' '.join(sorted(names - known))}")
    if command == "disable" and names & PLUGINS_BUILT_IN:
        warn(
            f"rabbitmq-plugins: these are built in, and stay on: {' '.join(sorted(names & PLUGINS_BUILT_IN))}"
        )
    wanted = {"enable": listed | known, "set": known, "disable": listed - names}[command]
    if wanted == listed:
        return
    try:
        file.write_text(f"[{','.join(sorted(wanted))}].\n")
    except OSError as error:
        warn(f"rabbitmq-plugins: {file}: {error.strerror}: name the plugins in RABBITMQ_ENABLED_PLUGINS")
    else:
        if local_node() is not None:
            warn("rabbitmq-plugins: ports and login backends change at the next start of the node")


def _running() -> frozenset[str]:
    listeners = addresses_file().read_text().splitlines()[0].split() if local_node() is not None else []
    return running_plugins(each.partition("=")[0] for each in listeners)
