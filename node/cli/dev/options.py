"""The arguments of `warren dev`. command.py does its work."""

import argparse
from pathlib import Path

from node.cli.arguments import Commands
from node.cli.commands.backup import TARGET_HELP, add_restore_options
from node.cli.dev.optional_ports import OPTIONAL_PORTS
from node.cli.dev.sites import FIRST_SITE, NODES_MAX, SECOND_SITE, default_site, normalize_primary_urls
from node.config.model import PROCESSES_MAX
from node.fatal_errors import ConfigError
from node.system.platforms import require_linux
lazy from node.cli.dev.command import add_node, restart_node, run_dev  # only Linux has all that it imports
lazy from node.cli.dev.directory import Ports
lazy from node.cli.restore import restore_for_dev


def add_dev(commands: Commands) -> None:
    parser = commands.add_parser("dev", help="run a cluster on this machine", allow_abbrev=False)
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


def _dev(options: argparse.Namespace) -> int:
    require_linux()
    if options.nodes is not None and not 1 <= options.nodes <= NODES_MAX:
        raise ConfigError(f"--nodes: must be 1 to {NODES_MAX}, not {options.nodes}")
    if options.processes is not None and not 1 <= options.processes <= PROCESSES_MAX:
        raise ConfigError(f"--processes: must be 1 to {PROCESSES_MAX}, not {options.processes}")
    if options.processes is not None and (options.add or options.restart is not None):
        raise ConfigError("--processes: all nodes have the same number, which is set when the cluster starts")
    _apply_site_defaults(options)
    if options.restore is not None:
        restore_for_dev(options.data, options.restore, options.backup, options.identity)
    elif options.backup is not None or options.identity:
        raise ConfigError(f"{'--identity' if options.identity else '--backup'}: needs --restore")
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
