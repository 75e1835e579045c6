"""`warren completion`: what a shell needs to complete words and names of `warren`."""

import argparse

lazy import argcomplete

from node.cli.arguments import Commands

SHELLS = ("bash", "zsh", "fish", "powershell")


def add_completion(commands: Commands) -> None:
    parser = commands.add_parser(
        "completion",
        help="complete commands and names with the Tab key",
        description="Print what a shell must run, so that the Tab key completes commands and names.",
        epilog='example:\n  eval "$(warren completion bash)"',
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument("shell", choices=SHELLS)
    parser.set_defaults(run=_print_shell_code)


def _print_shell_code(options: argparse.Namespace) -> int:
    print(argcomplete.shellcode(["warren"], shell=options.shell))
    return 0
