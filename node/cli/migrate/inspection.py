"""What the operator must know beside the state of each queue: all else that does not move, or not unchanged. Pure."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

from node.broker.queue_arguments import DEDUPLICATION_ARGUMENT, parse_boolean
from node.cli.migrate.decisions import Survey
from node.cli.migrate.definitions import EntitiesByKey
from node.cli.migrate.settings import DEDUPLICATION_KEY, PRIORITIES_KEY, UNLIMITED_RETURNS_KEY
from node.cli.migrate.streams import STREAM_COPY_CAVEATS
from node.management.definitions.rabbitmq_policies import NACK_LIMIT_WARNING

_SETTINGS_NOT_IMPORTED_NOTE: Final = "its settings are not imported: set up {} in Warren"
_DEDUP_PLUGIN: Final = "rabbitmq_message_deduplication"
_NOTE_BY_PLUGIN: Final = {
    "rabbitmq_mqtt": "MQTT's sessions and retained messages do not move",
    "rabbitmq_stomp": _SETTINGS_NOT_IMPORTED_NOTE.format("the port for STOMP"),
    "rabbitmq_web_stomp": _SETTINGS_NOT_IMPORTED_NOTE.format(
        "web_stomp, and web_stomp_origins for pages of other hosts,"
    ),
    "rabbitmq_stream": _SETTINGS_NOT_IMPORTED_NOTE.format("the port for the stream protocol"),
    "rabbitmq_auth_backend_ldap": _SETTINGS_NOT_IMPORTED_NOTE.format("LDAP"),
    "rabbitmq_auth_backend_http": _SETTINGS_NOT_IMPORTED_NOTE.format("the HTTP backend"),
    "rabbitmq_auth_backend_oauth2": _SETTINGS_NOT_IMPORTED_NOTE.format("OAuth 2"),
    "rabbitmq_auth_mechanism_ssl": _SETTINGS_NOT_IMPORTED_NOTE.format("logins by certificate"),
    "rabbitmq_delayed_message_exchange": "its messages move when they are due",
    _DEDUP_PLUGIN: "its queues work on Warren, but its exchanges do not move: use x-dedup-id and x-dedup-window",
}
_SUPPORTED_PROTOCOLS: Final = ("AMQP ", "MQTT", "Web MQTT", "STOMP", "Web STOMP", "stream", "Direct")
"""Direct connections are those of RabbitMQ's own shovels and federation links."""

Nodes = Sequence[Mapping[str, Any]]


def missing_tag_notes(user: str, has_tag: Callable[[str], bool]) -> Iterator[str]:
    """What the old broker does not show to a user who is no administrator."""
    for tag, lack in (
        ("administrator", "users and permissions are not copied: add them on the new broker"),
        ("policymaker", "shovels and federation upstreams are not copied"),
        ("monitoring", "the end does not wait for idle publishers of other users: choose a long --settle"),
    ):
        if not has_tag(tag):
            yield f"the user {user!r} lacks the tag {tag}, so {lack}"


def inspect_brokers(
    survey: Survey, definitions: EntitiesByKey, *, old_nodes: Nodes, new_nodes: Nodes
) -> Iterator[str]:
    """One line for each finding. `definitions` are the old broker's."""
    plugins = {plugin for node in old_nodes for plugin in node.get("enabled_plugins", ())}
    for plugin in sorted(plugins & _NOTE_BY_PLUGIN.keys()):
        yield f"plugin {plugin}: {_NOTE_BY_PLUGIN[plugin]}"
    unique = [
        each
        for each in survey.old.values()
        if each.settings_on_warren and parse_boolean(each.settings.get(DEDUPLICATION_KEY))
    ]
    if unique and _DEDUP_PLUGIN not in plugins:
        yield (
            f"queues with {DEDUPLICATION_ARGUMENT} ({len(unique):,}) drop duplicates on "
            "Warren, also those of their backlog, "
            "but the old broker shows no such plugin: to keep them, change the argument to false here and use --force"
        )
    for client in survey.clients:
        if client.protocol and not client.protocol.startswith(_SUPPORTED_PROTOCOLS):
            yield f"clients of the user {client.user!r} cannot move: Warren has no {client.protocol}"
        elif not client.protocol.startswith("Direct") and ("users", client.user) not in definitions:
            yield f"the user {client.user!r} is not in the definitions: set up its external login on the new broker"
    movable = [queue for queue in survey.old.values() if not queue.obstacle]
    if any(queue.is_stream for queue in movable):
        yield from STREAM_COPY_CAVEATS
    if any(queue.messages_min and not queue.is_stream for queue in movable):
        yield "the TTL of a message starts again when it moves"
    if count := sum(queue.has_own_priorities and PRIORITIES_KEY not in queue.settings for queue in movable):
        yield (
            f"quorum queues ({count:,}) have priorities on RabbitMQ 4, and on Warren only with x-max-priority: "
            "if their publishers set priorities, declare them here with that argument"
        )
    if any(
        queue.settings_on_warren is not None and queue.settings.get(UNLIMITED_RETURNS_KEY)
        for queue in survey.old.values()
    ):
        yield NACK_LIMIT_WARNING
    if count := sum(queue.size_bytes is None and queue.messages_min > 0 for queue in movable):
        yield f"the size of some queues ({count:,}) is not known: check that the new broker's disks have room"
    size_bytes = sum(queue.size_bytes or 0 for queue in movable)
    for node in new_nodes:
        if (
            isinstance(free := node.get("disk_free"), int)
            and free - node.get("disk_free_limit", 0) < size_bytes
        ):
            yield f"the backlog has {size_bytes >> 20:,} MiB, which may not fit on the disk of {node['name']}"
