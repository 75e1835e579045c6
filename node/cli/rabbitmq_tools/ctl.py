"""`rabbitmqctl`: reads a command line, waits for a node that is starting, and runs the row of the table."""

import base64
import contextlib
import hashlib
import os
import signal
import time
from collections.abc import Set
from pathlib import Path

from node.cli.http_client import Request, Target, Unavailable, send_request
from node.cli.output import print_line, without_passwords
from node.cli.passwords import read_piped_password
from node.cli.rabbitmq_tools.api import (
    EXIT_BAD_DATA,
    EXIT_UNAVAILABLE,
    EXIT_USAGE,
    Api,
    Failure,
    Refused,
    local_target,
    split_options,
)
from node.cli.rabbitmq_tools.ctl_commands import COMMANDS, Command
from node.cli.rabbitmq_tools.ctl_lists import LISTS, show_list
from node.storage.pid_file import read_pid
from node.system.local_secret import local_node
lazy from node.cli.rabbitmq_tools.join import join_cluster, stop_app  # it loads asyncio

SHORT_OPTIONS = {
    "-p": "vhost",
    "-q": "quiet",
    "-s": "silent",
    "-n": "node",
    "-t": "timeout",
    "-l": "longnames",
}
SWITCHES = {
    "quiet",
    "silent",
    "longnames",
    "no_table_headers",
    "global",
    "only_down",
    "force",
    "if_empty",
    "if_unused",
    "pre_hashed_password",
    "ram",
    "disc",
}
COMMON_OPTIONS = {*SHORT_OPTIONS.values(), "no_table_headers", "formatter", "erlang_cookie"}
WAIT_S_MAX = 60
POLL_S = 0.1
HASH_ALGORITHMS = ("sha256", "sha512", "md5")
JOIN_COMMANDS = {
    "join_cluster": Command(
        "seed",
        "Clustering node with {seed}",
        lambda api, values: join_cluster(api, values["seed"], stop=_stop),
        {"ram": "", "disc": ""},
    ),
    "stop_app": Command("", "Stopping the node", lambda api, _: stop_app(api, stop=_stop)),
}


def run(arguments: list[str]) -> None:
    words, options = split_options(arguments, short=SHORT_OPTIONS, switches=SWITCHES)
    name, *words = words or ["help"]
    command = JOIN_COMMANDS.get(name) or COMMANDS.get(name)
    if name == "help":
        print(
            "\n".join(
                sorted(
                    [
                        *(f"{key} {each.usage}" for key, each in COMMANDS.items()),
                        *LISTS,
                        "stop",
                        "hash_password password",
                    ]
                )
            )
        )
        return
    if name == "hash_password":
        _hash_password(words, options)
        return
    if command is None and name not in (*LISTS, "stop", "shutdown"):
        raise Failure(f"this is Warren, and it has no command '{name}': see rabbitmqctl help", EXIT_USAGE)
    defaults = entry.options if (entry := command or LISTS.get(name)) else {}
    _check_options(options, defaults.keys())
    if name in ("stop", "shutdown"):
        _stop()
        return
    options = {"vhost": "/", **defaults, **options}
    api = Api(_await_node(options.get("timeout", "")))
    try:
        if command is None:
            show_list(api, LISTS[name], words, options)
        else:
            _run_command(api, command, options | _bind_positionals(command.usage, words))
    except Refused as error:
        if error.status != 401:
            raise
        raise Failure(
            f"{error}: run this as root or as the node's user, or set WARREN_URL", EXIT_UNAVAILABLE
        ) from None


def _check_options(options: dict[str, str], own: Set[str]) -> None:
    if unknown := options.keys() - COMMON_OPTIONS - own:
        raise Failure(f"Invalid options for this command: --{min(unknown).replace('_', '-')}", EXIT_USAGE)


def _run_command(api: Api, command: Command, values: dict[str, str]) -> None:
    is_quiet = bool(values.keys() & {"quiet", "silent"}) or values.get("file") == "-"
    if not is_quiet:
        print_line(command.banner.format_map(values | {"value": without_passwords(values.get("value", ""))}))
    if (outcome := command.run(api, values)) and not is_quiet:
        print_line(outcome)


def _hash_password(words: list[str], options: dict[str, str]) -> None:
    """For definitions, so it needs no node. Scripts take the second line, or the last."""
    _check_options(options, {"hashing_algorithm"})
    algorithm = options.get("hashing_algorithm", HASH_ALGORITHMS[0]).lower().replace("sha-", "sha")
    if algorithm not in HASH_ALGORITHMS:
        raise Failure(f"--hashing-algorithm must be one of {', '.join(HASH_ALGORITHMS)}", EXIT_BAD_DATA)
    if not (password := os.fsencode(_bind_positionals("password", words)["password"])):
        raise Failure("the password is empty", EXIT_BAD_DATA)
    if not options.keys() & {"quiet", "silent"}:
        print_line("Will hash provided password")
    salt = os.urandom(4)
    print_line(base64.b64encode(salt + hashlib.new(algorithm, salt + password).digest()).decode())


def _bind_positionals(usage: str, words: list[str]) -> dict[str, str]:
    """`tags...` takes all further words, and `[word]` is optional. A missing password comes from standard input."""
    names = [name.strip("[]") for at, name in enumerate(usage.split()) if at < len(words) or name[0] != "["]
    if names[-1:] == ["tags..."] and words:
        words = [words[0], ", ".join(words[1:])]
    elif (
        names[-1:] == ["password"]
        and len(words) == len(names) - 1
        and (line := read_piped_password().strip())
    ):
        words = [*words, line]
    elif names == ["file"] and not words:
        words = ["-"]
    if len(words) != len(names):
        amount = "too many" if len(words) > len(names) else "not enough"
        raise Failure(f"Error (argument validation): {amount} arguments.\nExpected: {usage}", EXIT_USAGE)
    return {name.rstrip("."): word for name, word in zip(names, words, strict=True)}


def _await_node(timeout: str) -> Target:
    """Scripts sleep for as long as RabbitMQ takes to start, or not at all. A node that runs gets its time."""
    deadline_s = time.monotonic() + (int(timeout) if timeout.isdecimal() else WAIT_S_MAX)
    while _running_pid() is not None and time.monotonic() < deadline_s:
        with contextlib.suppress(Unavailable):
            if send_request(local_target(), Request("GET", "/health/ready"), timeout_s=2).status == 200:
                break
        time.sleep(POLL_S)
    return local_target()


def _running_pid() -> int | None:
    node = local_node()
    if node is None or (pid := read_pid(node.data)) is None or not _is_alive(pid):
        return None
    return pid if Path(f"/proc/{pid}").stat().st_uid == node.owner else None


def _is_alive(pid: int) -> bool:
    """A detached node stays a zombie if the container's first process reaps none."""
    try:
        return not Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].startswith("Z")
    except OSError:
        return False


def _stop() -> None:
    """Returns when the node has ended, so that a script can start it again."""
    if (pid := _running_pid()) is None:
        raise Failure("no node runs in this container", EXIT_UNAVAILABLE)
    print_line("Stopping and halting node ...")
    os.kill(pid, signal.SIGTERM)
    deadline_s = time.monotonic() + WAIT_S_MAX
    while _is_alive(pid):
        if time.monotonic() > deadline_s:
            raise Failure(f"the node has not stopped in {WAIT_S_MAX} s")
        time.sleep(POLL_S)
