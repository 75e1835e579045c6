"""`warren serve` and `warren restore`, which take the settings of a node."""

import argparse
import gc
import os
from pathlib import Path

from node.cli.arguments import Commands
from node.cli.commands.backup import TARGET_HELP, add_restore_options
from node.config.settings import ALIASES, ENV_PREFIX, RETIRED, SECRETS, Config, setting_names
from node.runtime.processes.channel import read_start_orders
from node.runtime.processes.supervisor import needs_supervisor, supervise
from node.runtime.rabbitmq_compat.settings import load_settings
from node.system.generated_code import cached_code
from node.system.platforms import require_linux
from node.system.tls_client import without_system_cas


def add_serve(commands: Commands) -> None:
    parser = commands.add_parser("serve", help="run one node", allow_abbrev=False)
    parser.description = (
        f"Run one node. Each setting can be a flag, a variable (such as {ENV_PREFIX}DATA) or a line of the file. "
        "If there are several, the flag counts, then the variable, then the file."
    )
    _add_settings(parser)
    parser.set_defaults(run=_serve)


def add_restore(commands: Commands) -> None:
    parser = commands.add_parser("restore", help="begin a new cluster from a backup", allow_abbrev=False)
    parser.description = (
        "Verify a backup and load it into the empty data directory of a new cluster's first node. "
        "It takes the settings of `warren serve`, and does nothing on other nodes or where there is data."
    )
    parser.add_argument("target", help=TARGET_HELP)
    add_restore_options(parser)
    _add_settings(parser)
    parser.set_defaults(run=_restore)


def _add_settings(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--config", type=Path, metavar="FILE", help="TOML file with settings")
    for name, field in Config.model_fields.items():
        default = f" (default: {field.default})" if field.default not in ((), "", None) else ""
        text = f"{field.description}{default}".replace("%", "%%")
        _add_setting(parser, name, text)
    for name in SECRETS:
        _add_setting(parser, f"{name}_file", f"file that holds {name}")
    for alias, name in ALIASES.items():
        _add_setting(parser, alias, f"old name of {name}")
    for name, reason in RETIRED.items():
        _add_setting(parser, name, f"has no effect any more: {reason}")


def _add_setting(parser: argparse.ArgumentParser, name: str, text: str) -> None:
    parser.add_argument(f"--{name.replace('_', '-')}", dest=f"setting_{name}", metavar="VALUE", help=text)


def _load_config(options: argparse.Namespace) -> Config:
    require_linux()
    given = vars(options)
    flags = {
        name: given[f"setting_{name}"] for name in setting_names() if given[f"setting_{name}"] is not None
    }
    variable = os.environ.get(f"{ENV_PREFIX}CONFIG")
    return load_settings(options.config or (Path(variable) if variable else None), flags)


def _restore(options: argparse.Namespace) -> int:
    config = _load_config(options)
    from node.cli.restore import run_restore  # as in `_serve`

    return run_restore(config, options.target, options.backup, options.identity)


def _serve(options: argparse.Namespace) -> int:
    orders = read_start_orders()
    config = _load_config(options) if orders is None else orders.config
    if orders is None and needs_supervisor(config):
        return supervise(config)
    gc.disable()  # until `tune_gc`: imports and restored checkpoints make many objects and no garbage
    # Imported here, so that `warren --help` and a supervisor do not load gRPC, LMDB and the broker.
    with cached_code(), without_system_cas():
        from node.app import run

    return run(config, lambda: _load_config(options), orders)
