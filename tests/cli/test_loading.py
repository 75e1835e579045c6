"""A command loads only what it needs, and a node nothing that is switched off (ADR 95)."""

import argparse
import subprocess
import sys

import pytest

from node.cli.commands.registry import COMMANDS, load_commands

NEED_SETTINGS_OR_AMQP = {"dev", "serve", "restore", "migrate", "bench"}
LIGHT_COMMANDS = [words[0] for words in COMMANDS.values() if words[0] not in NEED_SETTINGS_OR_AMQP]
SWITCHED_OFF = {"jwt", "cryptography.x509", "ldap3", "botocore", "node.runtime.otlp", "node.cli.migrate"}
ONLY_FOR_A_NODE = {
    "pydantic", "asyncio", "cluster", "node.app", "node.core", "node.config.settings", "node.broker.queues",
    "node.broker.metadata.machine", "node.session", "node.protocols", "node.control", "node.links", "node.net",
    "node.management.api",
}  # fmt: skip
NOT_IN_THE_IMAGE = {"pydantic.v1", "pydantic_settings"}


def loaded_by(statements: str) -> set[str]:
    program = f"import sys\ntry: {statements}\nfinally: print(*sys.modules, file=sys.stderr)"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return set(done.stderr.split())


def test_table_has_the_words_that_each_function_adds() -> None:
    for words in COMMANDS.values():
        commands = argparse.ArgumentParser().add_subparsers()
        (add,) = load_commands(words[-1:])
        add(commands)
        assert tuple(commands.choices) == words


@pytest.mark.parametrize("line", ["status --help", "rabbitmqctl help"])
def test_command_loads_no_other_command(line: str) -> None:
    modules = loaded_by(f"sys.argv[1:] = {line.split()}; from node.__main__ import main; sys.exit(main())")
    # The colours of argparse's help need dataclasses.
    unavoidable = loaded_by("import argparse; argparse.ArgumentParser().parse_args(['--help'])")
    assert (modules - unavoidable) & {*ONLY_FOR_A_NODE, "node.broker", "dataclasses"} == set()
    others = {
        place.partition(":")[0] for place, words in COMMANDS.items() if line.split(maxsplit=1)[0] not in words
    }
    assert modules & others == set()


def test_no_command_for_the_api_loads_the_settings_or_the_broker() -> None:
    modules = loaded_by(f"from node.cli.main import _parser; [_parser([word]) for word in {LIGHT_COMMANDS}]")
    assert modules & ONLY_FOR_A_NODE == set()


def test_node_loads_no_other_command_and_nothing_that_is_switched_off() -> None:
    modules = loaded_by("import node.cli.main, node.cli.serve, node.app")
    assert modules & (SWITCHED_OFF | NOT_IN_THE_IMAGE) == set()
    assert modules & {place.partition(":")[0] for place in COMMANDS} == {"node.cli.serve"}
