"""The command `warren`: reads its arguments, calls what does the work, and turns errors into one line.

Exit codes: 0 done, 2 bad usage or configuration, 1 anything else. `warren standby status` also has 3.
"""

import argparse
import gc
import os
import sys
from collections.abc import Sequence
from pathlib import Path

import node
from node.backup.errors import BackupError
from node.cli.certs import add_certs
from node.cli.commands.backup import TARGET_HELP, add_restore_options
from node.cli.dev.optional_ports import OPTIONAL_PORTS
from node.cli.dev.sites import FIRST_SITE, NODES_MAX, SECOND_SITE, default_site, normalize_primary_urls
from node.cli.http_client import RequestError
from node.cli.output import printable
from node.cli.parser import Parser
from node.cli.status import run_status
from node.config.model import PROCESSES_MAX
from node.config.settings import ALIASES, ENV_PREFIX, RETIRED, SECRETS, Config, setting_names
from node.fatal_errors import ConfigError, StartupError, describe
from node.runtime.processes.channel import read_start_orders
from node.runtime.processes.supervisor import needs_supervisor, supervise
from node.runtime.rabbitmq_compat.settings import load_settings
from node.system.platforms import platform_error
from node.system.tls_client import without_system_cas


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    words = sys.argv[1:] if arguments is None else arguments
    parser = _parser(has_api_commands=not words or words[0] not in ("serve", "dev"))
    if "_ARGCOMPLETE" in os.environ:
        # Imported here: only a shell that completes a line needs it.
        from argcomplete import autocomplete

        autocomplete(parser)  # ends the process
    options = parser.parse_args(arguments)
    try:
        code: int = options.run(options)
    except ConfigError as error:
        return _fail(str(error), 2)
    except (StartupError, RequestError, BackupError) as error:
        return _fail(printable(str(error)), 1)
    except BrokenPipeError:
        # The reader has closed the pipe. Python would raise again when it flushes stdout at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 0
    except OSError as error:
        return _fail(f"{error.filename}: {describe(error)}" if error.filename else describe(error), 1)
    except KeyboardInterrupt:
        return 130
    return code


def _fail(text: str, code: int) -> int:
    print(f"warren: {text}", file=sys.stderr, flush=True)
    return code


def _parser(*, has_api_commands: bool = True) -> argparse.ArgumentParser:
    parser: argparse.ArgumentParser = Parser(
        prog="warren", description="Warren, a clustered AMQP, MQTT and STOMP broker.", allow_abbrev=False
    )
    parser.add_argument("--version", action="version", version=f"warren {node.__version__}")
    commands = parser.add_subparsers(title="commands", required=True, metavar="COMMAND")
    _add_dev(commands.add_parser("dev", help="run a cluster on this machine", allow_abbrev=False))
    _add_serve(commands.add_parser("serve", help="run one node", allow_abbrev=False))
    _add_restore(commands.add_parser("restore", help="begin a new cluster from a backup", allow_abbrev=False))
    _add_status(
        commands.add_parser("status", help="show members, shards, queues and alarms", allow_abbrev=False)
    )
    add_certs(commands.add_parser("certs", help="create certificates for TLS", allow_abbrev=False))
    if has_api_commands:
        from node.cli.commands.registry import add_commands  # a node starts sooner without them

        add_commands(parser, commands)
    return parser


def _add_dev(parser: argparse.ArgumentParser) -> None:
    parser.description = (
        "Run a cluster on 127.0.0.1, with a `warren serve` for each node. "
        "Start it again with the same data, and it continues."
    )
    parser.add_argument(
        "--nodes",
        type=int,
        help=f"number of nodes, 1 to {NODES_MAX} (default: 3, or the present members)",
    )
    _add_site_options(parser)
    parser.add_argument(
        "--tls",
        action="store_true",
        help="create certificates, and enable TLS for clients and between the nodes",
    )
    parser.add_argument(
        "--processes",
        type=int,
        metavar="N",
        help=f"processes of each node, 1 to {PROCESSES_MAX} (default: 1, or as at the last start)",
    )
    single = parser.add_mutually_exclusive_group()
    single.add_argument(
        "--restart", metavar="NAME", help="start a node that has died; --data says where its cluster is"
    )
    single.add_argument("--restore", metavar="TARGET", help=f"begin with a backup from {TARGET_HELP}")
    add_restore_options(parser)
    single.add_argument(
        "--add",
        action="store_true",
        help="add a node with the next name and ports to the cluster that runs in --data, and wait until it has joined",
    )
    parser.set_defaults(run=_dev)


def _add_site_options(parser: argparse.ArgumentParser) -> None:
    first, second = FIRST_SITE, SECOND_SITE
    parser.add_argument("--data", type=Path, help=f"directory of the data ({first.data})")
    parser.add_argument(
        "--amqp-port", type=_parse_port, help=f"AMQP port of the first node ({first.amqp_port})"
    )
    parser.add_argument(
        "--http-port", type=_parse_port, help=f"HTTP port of the first node ({first.http_port})"
    )
    for port in OPTIONAL_PORTS:
        parser.add_argument(
            f"--{port.setting.replace('_', '-')}-port", type=_parse_port, help=f"{port.help} (none)"
        )
    parser.add_argument(
        "--cluster-port", type=_parse_port, help=f"cluster port of the first node ({first.cluster_port})"
    )
    parser.add_argument(
        "--standby-of",
        metavar="URL",
        help="be the standby of the cluster at http://user:password@host:port (default: as at the last start; "
        f"'' for none); unless that is on port {second.http_port} of this machine, the defaults become "
        f"{second.data}, {second.amqp_port}, {second.http_port} and {second.cluster_port}",
    )


def _parse_port(text: str) -> int:
    port = int(text) if text.isascii() and text.isdigit() else 0
    if not 0 < port < 65536 - NODES_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is not a port")
    return port


def _require_linux() -> None:
    if error := platform_error():
        raise StartupError(error)


def _dev(options: argparse.Namespace) -> int:
    _require_linux()
    if options.nodes is not None and not 1 <= options.nodes <= NODES_MAX:
        raise ConfigError(f"--nodes: must be 1 to {NODES_MAX}, not {options.nodes}")
    if options.processes is not None and not 1 <= options.processes <= PROCESSES_MAX:
        raise ConfigError(f"--processes: must be 1 to {PROCESSES_MAX}, not {options.processes}")
    if options.processes is not None and (options.add or options.restart is not None):
        raise ConfigError("--processes: all nodes have the same number, which is set when the cluster starts")
    _apply_site_defaults(options)
    if options.restore is not None:
        from node.cli.restore import restore_for_dev

        restore_for_dev(options.data, options.restore, options.backup, options.identity)
    elif options.backup is not None or options.identity:
        raise ConfigError(f"{'--identity' if options.identity else '--backup'}: needs --restore")
    # Imported here, so that `warren status` does not load what makes certificates.
    from node.cli.dev.command import add_node, restart_node, run_dev
    from node.cli.dev.directory import Ports

    if options.add:
        if options.nodes is not None:
            raise ConfigError("--add: starts one node, so leave out --nodes")
        return add_node(options.data)
    if options.restart is not None:
        return restart_node(options.data, options.restart)
    ports = Ports(
        options.amqp_port,
        options.http_port,
        options.cluster_port,
        has_tls=options.tls,
        optional={
            port.setting: number
            for port in OPTIONAL_PORTS
            if (number := getattr(options, f"{port.setting}_port")) is not None
        },
    )
    return run_dev(options.data, options.nodes, ports, options.processes, options.standby_of)


def _apply_site_defaults(options: argparse.Namespace) -> None:
    """Complete --standby-of, and the flags whose defaults depend on it."""
    if options.standby_of is not None:
        if options.add or options.restart is not None or options.restore is not None:
            raise ConfigError("--standby-of: cannot be combined with --add, --restart or --restore")
        options.standby_of = normalize_primary_urls(options.standby_of)
    for name, default in default_site(options.standby_of)._asdict().items():
        if getattr(options, name) is None:
            setattr(options, name, default)


def _add_serve(parser: argparse.ArgumentParser) -> None:
    parser.description = (
        f"Run one node. Each setting can be a flag, a variable (such as {ENV_PREFIX}DATA) or a line of the file. "
        "If there are several, the flag counts, then the variable, then the file."
    )
    _add_settings(parser)
    parser.set_defaults(run=_serve)


def _add_restore(parser: argparse.ArgumentParser) -> None:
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
    _require_linux()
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
    # Imported here, so that `warren status` and a supervisor do not load gRPC, LMDB and the broker.
    with without_system_cas():
        from node.app import run

    return run(config, lambda: _load_config(options), orders)


def _add_status(parser: argparse.ArgumentParser) -> None:
    parser.description = "Show the cluster as one node sees it."
    parser.add_argument(
        "--url", "--http", metavar="URL",
        help="any node, as http://user:password@host:port (default: WARREN_URL, then this machine)",
    )  # fmt: skip
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(run=_status)


def _status(options: argparse.Namespace) -> int:
    return run_status(options.url, as_json=options.json)
