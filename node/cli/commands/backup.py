"""The arguments of `warren backup` and its subcommands. node/cli/backups.py does their work."""

import argparse
from collections.abc import Sequence

from node.cli.arguments import Commands, add_command, add_json, count

TARGET_HELP = "a folder, or s3://bucket/prefix"


def add_backup(commands: Commands) -> None:
    parser = commands.add_parser(
        "backup",
        help="back up messages and definitions of a running cluster",
        description="Take, list, verify and delete backups. `warren backup TARGET` is short for "
        "`warren backup create TARGET`, which takes --url, --keep and --full. "
        f"TARGET is {TARGET_HELP}. `warren backup list TARGET` shows the backups there.",
        allow_abbrev=False,
    )
    group = parser.add_subparsers(title="commands", required=True, metavar="COMMAND")
    parser.set_defaults(imply_command=lambda words: _imply_create(words, list(group.choices)))

    text = "take a backup; after the first one in a target, copy only what is new"
    create = add_command(group, "create", lambda *_: None, text, "warren backup /var/backups/warren --keep 7")
    create.add_argument("target", help=TARGET_HELP)
    create.add_argument("--keep", type=count, metavar="N", help="then delete all but the newest N backups")
    create.add_argument("--full", action="store_true", help="share no file with earlier backups")
    create.set_defaults(run=_run, action="create")

    add_json(_add_offline(group, "list", "list the backups in a target"))
    verify = _add_offline(group, "verify", "prove that backups can be restored")
    verify.add_argument(
        "--backup", metavar="ID", help="only this one (default: the newest, and the checksums of all others)"
    )
    delete = _add_offline(group, "delete", "delete a backup, and the files that no other one needs")
    delete.add_argument("--backup", metavar="ID", required=True, help="which one")


def _add_offline(group: Commands, word: str, text: str) -> argparse.ArgumentParser:
    description = f"{text.capitalize()}. It needs no node."
    parser = group.add_parser(word, help=text, description=description, allow_abbrev=False)
    parser.add_argument("target", help=TARGET_HELP)
    parser.set_defaults(run=_run, action=word)
    return parser


def add_backup_choice(parser: argparse.ArgumentParser) -> None:
    """For the commands that restore."""
    parser.add_argument(
        "--backup", metavar="ID", help="the backup to restore (default: latest, unless that is in doubt)"
    )


def _imply_create(words: Sequence[str], subcommands: Sequence[str]) -> Sequence[str]:
    return words if words and words[0] in (*subcommands, "-h", "--help") else ["create", *words]


def _run(options: argparse.Namespace) -> int:
    # Imported here, so that other commands do not load the broker and the S3 client.
    from node.cli.backups import ACTIONS

    ACTIONS[options.action](options)
    return 0
