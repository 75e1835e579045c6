"""`warren serve` and `warren restore`, which take the settings of a node."""

import argparse
import gc
import os
from pathlib import Path

from node.cli.arguments import Commands
from node.cli.setting_flags import add_settings, given_flags
from node.config.settings import ENV_PREFIX, Config
from node.runtime.processes.channel import read_start_orders
from node.runtime.processes.shares import check_memory
from node.runtime.processes.supervisor import needs_supervisor, supervise
from node.runtime.rabbitmq_compat.settings import load_settings
from node.system.platforms import require_linux
lazy from node.app import run  # `warren --help` and a supervisor need no gRPC, LMDB or broker
lazy from node.cli.commands.backup import TARGET_HELP, add_restore_options
lazy from node.cli.restore import run_restore
lazy from node.cli.serve_check import run_check

COMMON_SETTINGS = (
    "name", "cluster_name", "data", "amqp", "http", "cluster", "peers", "seeds", "cluster_secret_file", "log_level",
)  # fmt: skip
"""`warren serve --help` explains these, and only names the others."""


def add_serve(commands: Commands) -> None:
    parser = commands.add_parser("serve", help="run one node", allow_abbrev=False)
    parser.description = (
        f"Run one node. Each setting can be a flag, a variable (such as {ENV_PREFIX}DATA) or a line of the file. "
        "If there are several, the flag counts, then the variable, then the file."
    )
    parser.add_argument(
        "--check",
        action="store_true",
        help="only test the settings and their files, also beside a running node; exit with 2 if they are bad",
    )
    add_settings(parser, shown=COMMON_SETTINGS)
    parser.set_defaults(run=_serve)


def add_restore(commands: Commands) -> None:
    parser = commands.add_parser("restore", help="begin a new cluster from a backup", allow_abbrev=False)
    parser.description = (
        "Verify a backup and load it into the empty data directory of a new cluster's first node. "
        "It takes the settings of `warren serve`, and does nothing on other nodes or where there is data."
    )
    parser.add_argument("target", help=TARGET_HELP)
    add_restore_options(parser)
    add_settings(parser)
    parser.set_defaults(run=_restore)


def _load_config(options: argparse.Namespace, scratch: Path | None = None) -> Config:
    require_linux()
    variable = os.environ.get(f"{ENV_PREFIX}CONFIG")
    file = options.config or (Path(variable) if variable else None)
    return check_memory(load_settings(file, given_flags(options), scratch=scratch))


def _restore(options: argparse.Namespace) -> int:
    config = _load_config(options)
    return run_restore(config, options.target, options.backup, options.identity)


def _serve(options: argparse.Namespace) -> int:
    if options.check:
        return run_check(lambda scratch: _load_config(options, scratch))
    orders = read_start_orders()
    config = _load_config(options) if orders is None else orders.config
    if orders is None and needs_supervisor(config):
        return supervise(config)
    gc.disable()  # until `tune_gc`: imports and restored checkpoints make many objects and no garbage
    return run(config, lambda: _load_config(options), orders)
