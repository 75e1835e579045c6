"""The table of all commands. It names their modules without importing them, so a command loads only its own."""

from collections.abc import Callable, Sequence
from pkgutil import resolve_name
from typing import Final

from node.cli.arguments import Commands

GROUPS: Final[dict[str, dict[str, tuple[str, ...]]]] = {
    "run a node": {
        "node.cli.dev.options:add_dev": ("dev",),
        "node.cli.serve:add_serve": ("serve",),
        "node.cli.certs:add_certs": ("certs",),
    },
    "see what is going on": {
        "node.cli.status:add_status": ("status",),
        "node.cli.commands.doctor:add_doctor": ("doctor",),
        "node.cli.commands.top:add_top": ("top",),
        "node.cli.commands.connections:add_connections": ("connections", "channels", "consumers"),
        "node.cli.commands.logs:add_logs": ("logs",),
        "node.cli.commands.audit:add_audit": ("audit",),
        "node.cli.commands.debug_bundle:add_debug_bundle": ("debug-bundle",),
        "node.cli.commands.bench:add_bench": ("bench",),
    },
    "manage queues and routing": {
        "node.cli.commands.queues:add_queues": ("queues", "purge"),
        "node.cli.commands.streams:add_streams": ("streams",),
        "node.cli.commands.exchanges:add_exchanges": ("exchanges",),
        "node.cli.commands.exchanges:add_bindings": ("bindings",),
        "node.cli.commands.policies:add_policies": ("policies",),
        "node.cli.commands.links:add_links": ("links",),
        "node.cli.commands.mqtt:add_mqtt": ("mqtt",),
    },
    "work with messages": {
        "node.cli.commands.messages:add_messages": ("publish", "get", "consume"),
        "node.cli.commands.browse:add_browse": ("browse",),
        "node.cli.commands.trace:add_trace": ("trace",),
        "node.cli.commands.message_ops:add_message_ops": ("remove", "move", "redrive", "reschedule"),
        "node.cli.commands.dump:add_dump": ("dump",),
        "node.cli.commands.load:add_load": ("load",),
        "node.cli.commands.replay:add_replay": ("replay",),
    },
    "control access": {
        "node.cli.commands.users:add_users": ("users",),
        "node.cli.commands.permissions:add_permissions": ("permissions", "topic-permissions"),
        "node.cli.commands.vhosts:add_vhosts": ("vhosts",),
        "node.cli.commands.limits:add_limits": ("limits",),
    },
    "change the cluster": {
        "node.cli.commands.members:add_members": ("nodes", "drain", "undrain", "replicas"),
        "node.cli.commands.disks:add_disks": ("disks",),
        "node.cli.commands.upgrade:add_upgrade": ("upgrade",),
    },
    "back up, recover and migrate": {
        "node.cli.commands.backup:add_backup": ("backup",),
        "node.cli.serve:add_restore": ("restore",),
        "node.cli.commands.backup:add_keygen": ("keygen",),
        "node.cli.commands.definitions:add_definitions": ("definitions",),
        "node.cli.commands.standby:add_standby": ("standby",),
        "node.cli.commands.recover:add_recover": ("recover",),
        "node.cli.migrate.command:add_migrate": ("migrate",),
    },
    "set up this command": {
        "node.cli.commands.context:add_context": ("context",),
        "node.cli.commands.completion:add_completion": ("completion",),
    },
}
"""The sections of `warren --help`, by task. Each has the functions that add commands, with their words."""
COMMANDS: Final = {name: words for group in GROUPS.values() for name, words in group.items()}


def load_commands(words: Sequence[str]) -> list[Callable[[Commands], None]]:
    """The function that adds the command of this line. Without one, help, suggestions and completion need them all."""
    if words and words[0].partition("=")[0] == "--context":
        words = words[1 if "=" in words[0] else 2 :]
    chosen = [name for name, own in COMMANDS.items() if words and words[0] in own]
    return [resolve_name(name) for name in chosen or COMMANDS]
