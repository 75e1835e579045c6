"""A command loads only what it needs, and a node nothing that is switched off (ADR 95)."""

import argparse
import subprocess
import sys

import pytest

from node.cli.commands.registry import COMMANDS, load_commands

COMMAND_MODULES_MAX = 46
ALL_LIGHT_COMMANDS_MODULES_MAX = 125
NODE_MODULES_MAX = 1425
"""Of Warren's own, because those of Python differ between its versions."""
NEED_SETTINGS_OR_AMQP = {"dev", "serve", "restore", "migrate", "bench"}
LIGHT_COMMANDS = [words[0] for words in COMMANDS.values() if words[0] not in NEED_SETTINGS_OR_AMQP]
SWITCHED_OFF = {"jwt", "cryptography.x509", "ldap3", "botocore", "node.runtime.otlp", "node.cli.migrate"}
NOT_IN_THE_IMAGE = {"pydantic.v1", "pydantic_settings"}


def loaded_by(statements: str) -> set[str]:
    program = f"import sys\ntry: {statements}\nfinally: print(*sys.modules, file=sys.stderr)"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return set(done.stderr.split())


def count_own(modules: set[str]) -> int:
    return sum(name.partition(".")[0] in ("node", "cluster") for name in modules)


def test_table_has_the_words_that_each_function_adds() -> None:
    for words in COMMANDS.values():
        commands = argparse.ArgumentParser().add_subparsers()
        (add,) = load_commands(words[-1:])
        add(commands)
        assert tuple(commands.choices) == words


@pytest.mark.parametrize("line", ["status --help", "rabbitmqctl help"])
def test_command_loads_few_modules(line: str) -> None:
    modules = loaded_by(f"sys.argv[1:] = {line.split()}; from node.__main__ import main; sys.exit(main())")
    # The colours of argparse's help need dataclasses.
    unavoidable = loaded_by("import argparse; argparse.ArgumentParser().parse_args(['--help'])")
    assert (modules - unavoidable).isdisjoint({"pydantic", "asyncio", "dataclasses"})
    assert count_own(modules) <= COMMAND_MODULES_MAX


def test_no_command_for_the_api_loads_the_settings_or_the_broker() -> None:
    modules = loaded_by(f"from node.cli.main import _parser; [_parser([word]) for word in {LIGHT_COMMANDS}]")
    assert modules.isdisjoint({"pydantic", "asyncio", "node.session", "cluster"})
    assert count_own(modules) <= ALL_LIGHT_COMMANDS_MODULES_MAX


def test_node_loads_nothing_that_is_switched_off() -> None:
    modules = loaded_by("import node.cli.main, node.cli.serve, node.app")
    assert not modules & (SWITCHED_OFF | NOT_IN_THE_IMAGE)
    assert count_own(modules) <= NODE_MODULES_MAX
