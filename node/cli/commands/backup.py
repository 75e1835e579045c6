"""The arguments of `warren backup`, its subcommands and `warren keygen`. node/cli/backups.py does their work."""

import argparse
from collections.abc import Sequence
from typing import Final

from node.cli.arguments import Commands, add_command, add_json, count, format_example
from node.cli.command_words import WordGuard
lazy from node.cli.backups import ACTIONS  # it loads the broker and the S3 client

TARGET_HELP = "a folder, or s3://bucket/prefix"
_ADVICE: Final = {
    **dict.fromkeys(
        ("status", "state", "stats", "info", "show", "history", "progress", "list", "ls"),
        "`warren nodes` shows the age of the last backup, and `warren backup list TARGET` all of them",
    ),
    **dict.fromkeys(("restore", "recover", "load", "import"), "`warren restore TARGET` restores a backup"),
    **dict.fromkeys(("verify", "check", "validate"), "`warren backup verify TARGET` checks the backups"),
    **dict.fromkeys(
        ("delete", "del", "rm", "remove", "prune", "purge", "clean", "cleanup", "expire", "forget"),
        "`warren backup delete TARGET --backup ID` deletes one, and --keep the old ones",
    ),
    **dict.fromkeys(("create", "now", "run", "start", "take"), "`warren backup TARGET` takes a backup"),
}


def add_backup(commands: Commands) -> None:
    parser = commands.add_parser(
        "backup",
        help="back up messages and definitions of a running cluster",
        description="Take, list, verify and delete backups. `warren backup TARGET` is short for "
        "`warren backup create TARGET`, which takes --url, --keep, --full and --recipient. "
        f"TARGET is {TARGET_HELP}. `warren backup list TARGET` shows the backups there.",
        allow_abbrev=False,
    )
    group = parser.add_subparsers(title="commands", required=True, metavar="COMMAND")
    parser.set_defaults(imply_command=lambda words: _default_to_create(words, list(group.choices)))
    proofs = ("keep", "full", "recipient", "recipients_file", "no_encryption")
    WordGuard("target", "for a folder of that name, write ./{}", proofs, advice=_ADVICE).add_to(parser)

    text = "take a backup; after the first one in a target, copy only what is new"
    create = add_command(group, "create", lambda *_: None, text)
    create.epilog = format_example(parser, "/var/backups/warren --keep 7")
    create.add_argument("target", help=TARGET_HELP)
    create.add_argument("--keep", type=count, metavar="N", help="then delete all but the newest N backups")
    create.add_argument("--full", action="store_true", help="share no file with earlier backups")
    _add_recipients(create)
    create.set_defaults(run=_run, action="create")

    add_json(_add_offline_command(group, "list", "list the backups in a target"))
    verify = _add_offline_command(group, "verify", "prove that backups can be restored")
    verify.add_argument(
        "--backup", metavar="ID", help="only this one (default: the newest, and the checksums of all others)"
    )
    _add_identity(verify, "; without a key, only checksums are compared")
    delete = _add_offline_command(group, "delete", "delete a backup, and the files that no other one needs")
    delete.add_argument("--backup", metavar="ID", required=True, help="which one")


def add_keygen(commands: Commands) -> None:
    text = "make a key pair for encrypted backups"
    description = f"{text.capitalize()}: write the private key to a new file, and print the public key."
    keygen = commands.add_parser("keygen", help=text, description=description, allow_abbrev=False)
    keygen.add_argument("file", help="where the private key is written; - prints it")
    WordGuard("file").add_to(keygen)
    keygen.set_defaults(run=_run, action="keygen")


def _add_recipients(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--recipient", action="append", default=[], metavar="KEY",
        help="encrypt to this age or SSH public key; may be repeated (default: the keys in WARREN_BACKUP_RECIPIENTS)",
    )  # fmt: skip
    parser.add_argument(
        "--recipients-file", action="append", default=[], metavar="FILE",
        help="encrypt to the public keys in this file, one a line",
    )  # fmt: skip
    parser.add_argument(
        "--no-encryption",
        action="store_true",
        help="do not encrypt, although the target has encrypted backups",
    )


def _add_identity(parser: argparse._ActionsContainer, remark: str = "") -> None:
    parser.add_argument(
        "--identity", action="append", default=[], metavar="FILE",
        help="file with a private key of an encrypted backup; may be repeated "
        f"(default: WARREN_BACKUP_IDENTITY_FILE, and the keys in WARREN_BACKUP_IDENTITY){remark}",
    )  # fmt: skip


def _add_offline_command(group: Commands, word: str, text: str) -> argparse.ArgumentParser:
    description = f"{text.capitalize()}. It needs no node."
    parser = group.add_parser(word, help=text, description=description, allow_abbrev=False)
    parser.add_argument("target", help=TARGET_HELP)
    parser.set_defaults(run=_run, action=word)
    return parser


def add_restore_options(parser: argparse._ActionsContainer, verb: str = "restore") -> None:
    """For the commands that take data out of one backup."""
    parser.add_argument(
        "--backup", metavar="ID", help=f"the backup to {verb} (default: latest, unless that is in doubt)"
    )
    _add_identity(parser)


def _default_to_create(words: Sequence[str], subcommands: Sequence[str]) -> Sequence[str]:
    return words if words and words[0] in (*subcommands, "-h", "--help") else ["create", *words]


def _run(options: argparse.Namespace) -> int:
    ACTIONS[options.action](options)
    return 0
