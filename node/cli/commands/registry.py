"""All commands that use a node's HTTP API, in the order in which `warren --help` lists them."""

import argparse

from node.cli.arguments import Commands
from node.cli.commands.audit import add_audit
from node.cli.commands.backup import add_backup, add_keygen
from node.cli.commands.bench import add_bench
from node.cli.commands.browse import add_browse
from node.cli.commands.completion import add_completion
from node.cli.commands.connections import add_connections
from node.cli.commands.definitions import add_definitions
from node.cli.commands.disks import add_disks
from node.cli.commands.exchanges import add_bindings, add_exchanges
from node.cli.commands.limits import add_limits
from node.cli.commands.links import add_links
from node.cli.commands.logs import add_logs
from node.cli.commands.members import add_members
from node.cli.commands.message_ops import add_message_ops
from node.cli.commands.messages import add_messages
from node.cli.commands.mqtt import add_mqtt
from node.cli.commands.permissions import add_permissions
from node.cli.commands.policies import add_policies
from node.cli.commands.queues import add_queues
from node.cli.commands.recover import add_recover
from node.cli.commands.replay import add_replay
from node.cli.commands.standby import add_standby
from node.cli.commands.streams import add_streams
from node.cli.commands.top import add_top
from node.cli.commands.trace import add_trace
from node.cli.commands.users import add_users
from node.cli.commands.vhosts import add_vhosts
from node.cli.migrate.command import add_migrate

COMMANDS = (
    *(add_members, add_disks, add_queues, add_streams, add_exchanges, add_bindings),
    *(add_messages, add_browse, add_trace, add_message_ops, add_replay),
    *(add_connections, add_mqtt, add_top, add_users, add_permissions, add_vhosts, add_limits, add_policies),
    *(
        add_links,
        add_definitions,
        add_migrate,
        add_backup,
        add_keygen,
        add_standby,
        add_recover,
        add_logs,
        add_audit,
        add_bench,
        add_completion,
    ),
)


def add_commands(parser: argparse.ArgumentParser, commands: Commands) -> None:
    for add in COMMANDS:
        add(commands)
    parser.set_defaults(url=None, vhost=None, json=False, columns=None, dry_run=False)
