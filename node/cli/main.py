"""The command `warren`: reads its arguments, calls what does the work, and turns errors into one line.

Exit codes: 0 done, 2 bad usage or configuration, 1 anything else. `warren standby status` also has 3.
"""

import argparse
import os
import sys
from collections.abc import Sequence
from itertools import chain

lazy from argcomplete import autocomplete

import node
from node.backup.errors import BackupError
from node.cli.arguments import add_context_option
from node.cli.commands.registry import GROUPS, load_commands
from node.cli.contexts import Context, choose_cluster
from node.cli.http_client import RequestError
from node.cli.output import printable
from node.cli.parser import Parser, group_commands
from node.config.input_files import TextError
from node.fatal_errors import NO_MEMORY_TEXT, ConfigError, StartupError, describe


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    words = sys.argv[1:] if arguments is None else arguments
    parser = _parser(words)
    if "_ARGCOMPLETE" in os.environ:
        autocomplete(
            parser, print_suppressed=True
        )  # ends the process; most settings have no line in the help
    options = parser.parse_args(arguments)
    try:
        if options.asks_cluster:
            options.url = choose_cluster(url=options.url, context=options.context)
        elif options.context is not None:
            raise ConfigError("--context: this command asks no cluster, so leave it out")
        code: int = options.run(options)
    except ConfigError as error:
        return _fail(str(error), 2)
    except (StartupError, RequestError, BackupError, TextError) as error:
        # Nothing on the command line shows the current context.
        context = f" (context {options.url.name})" if isinstance(options.url, Context) else ""
        return _fail(printable(f"{error}{context}"), 1)
    except BrokenPipeError:
        # The reader has closed the pipe. Python would raise again when it flushes stdout at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 0
    except OSError as error:
        return _fail(f"{error.filename}: {describe(error)}" if error.filename else describe(error), 1)
    except MemoryError:
        return _fail(NO_MEMORY_TEXT, 1)
    except KeyboardInterrupt:
        return 130
    return code


def _fail(text: str, code: int) -> int:
    print(f"warren: {text}", file=sys.stderr, flush=True)
    return code


def _parser(words: Sequence[str] = ()) -> argparse.ArgumentParser:
    """It knows the command that `words` begin with, or else all commands."""
    parser: argparse.ArgumentParser = Parser(
        prog="warren",
        description="Warren, a clustered AMQP, MQTT and STOMP broker.",
        epilog="`warren COMMAND --help` explains a command.",
        allow_abbrev=False,
    )
    parser.add_argument("--version", action="version", version=f"warren {node.__version__}")
    add_context_option(parser)
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    for add in load_commands(words):
        add(commands)
    group_commands(parser, commands, {title: [*chain(*group.values())] for title, group in GROUPS.items()})
    parser.set_defaults(
        url=None, context=None, asks_cluster=False, vhost=None, json=False, columns=None, dry_run=False
    )
    return parser
