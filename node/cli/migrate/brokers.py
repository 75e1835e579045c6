"""Reads the definitions, queues and clients of either broker."""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import cache
from typing import Any, Final

from node.broker.exchanges.federation_upstream import PURPOSE_ARGUMENT
from node.cli.api_client import ApiClient
from node.cli.http_client import NotFound, RequestError, Unavailable
from node.cli.migrate.decisions import Client, Queue, QueueName, is_subscriber, why_unmovable
from node.cli.migrate.definitions import EntitiesByKey, Entity, index_definitions
from node.cli.migrate.policies import Policies
from node.cli.migrate.probe import CONNECTION_NAME_PREFIX, Probe
from node.cli.migrate.settings import effective_on_rabbitmq, settings_on_warren
from node.cli.output import Item, get_dotted_field
from node.links.rabbitmq.options import LOCK_PURPOSE
from node.links.uri import Uri
from node.management.definitions.files import ONLINE_ARGUMENTS_FIELD
from node.management.definitions.rabbitmq_policies import quorum_compat_arguments, release_of
from node.protocols.amqp091.wire.methods import QueueDeclareOk

SHOVEL_PREFIX: Final = "migrate:"
_DOWN_STATES: Final = ("down", "crashed", "stopped", "minority", "timeout")
_COUNT_FIELDS: Final = ("messages", "messages_ready", "messages_unacknowledged")
_HELD_FIELDS: Final = ("messages_unacknowledged", "messages_delayed", "messages_dlx")
_CONNECTION_NAME_FIELD: Final = "client_properties.connection_name"
_DECLARATION_FIELDS: Final = ("vhost", "name", "durable", "auto_delete", "arguments")
_BINDING_FIELDS: Final = ("vhost", "source", "destination", "destination_type", "routing_key", "arguments")
_POLICY_FIELDS: Final = ("pattern", "apply-to", "definition", "priority")


class Broker:
    """One broker, or one `vhost` of it. For the latter, a tenant will do: a user who is no administrator.

    Attributes:
        release: of RabbitMQ, like `major`. None: it is a Warren.
    """

    def __init__(self, api: ApiClient, vhost: str | None) -> None:
        self.api = api
        self.vhost = vhost
        self.overview: Item = api.get("overview")
        if not isinstance(self.overview, dict) or "rabbitmq_version" not in self.overview:
            raise RequestError(f"{api.target.where} is not the HTTP API of RabbitMQ or Warren")
        self.is_warren = self.overview.get("product_name") == "Warren"
        self.release = None if self.is_warren else release_of(self.overview["rabbitmq_version"])
        self.major = None if self.release is None else self.release[0]
        self._quorum_rules = (
            {} if self.is_warren else quorum_compat_arguments(self.overview["rabbitmq_version"])
        )
        caller = api.get("whoami")
        self.user: str = caller["name"]
        self._user_tags = caller["tags"]

    def has_tag(self, tag: str) -> bool:
        return tag in self._user_tags or "administrator" in self._user_tags

    @property
    def is_non_admin(self) -> bool:
        return not self.has_tag("administrator")

    def read_cluster_id(self) -> str:
        """The same on all its nodes, and under any address."""
        if self.has_tag("policymaker"):
            with suppress(NotFound):
                return str(self.api.get("global-parameters", "internal_cluster_id")["value"])
        return str(self.api.get("cluster-name")["name"])

    def vhosts(self) -> list[str]:
        names = [row["name"] for row in self.api.get("vhosts", columns="name")]
        return [name for name in names if not self.vhost or name == self.vhost]

    def rows(self, *path: str, **query: str) -> list[Item]:
        rows = self.api.get(*path, **query)
        return [row for row in rows if not self.vhost or row.get("vhost") == self.vhost]

    def nodes(self) -> list[Item]:
        return self.api.get("nodes") if self.has_tag("monitoring") else []

    def definitions(self) -> EntitiesByKey:
        """A tenant may not export them, and gets what the lists of its vhost show."""
        if not self.is_non_admin:
            return index_definitions(self.api.get("definitions"))
        queues = [row for row in self._queue_rows() if not row.get("exclusive")]
        exchanges = [row for row in self.rows("exchanges") if row["name"] and row["name"][:4] != "amq."]
        parameters = self.rows("parameters") if self.has_tag("policymaker") else []
        limits = [
            {**row, "component": "vhost-limits", "name": "limits"}
            for vhost in self.vhosts()
            for row in self.rows("vhost-limits", vhost)
        ]
        policies = self._policies()
        return index_definitions(
            {
                "vhosts": [{"name": name} for name in self.vhosts()],
                "policies": policies["policies"],
                "exchanges": [
                    _pick_fields(row, *_DECLARATION_FIELDS, "type", "internal") for row in exchanges
                ],
                "queues": [_declaration(row) for row in queues],
                "bindings": [
                    _pick_fields(row, *_BINDING_FIELDS) for row in self.rows("bindings") if row["source"]
                ],
                "parameters": [*parameters, *limits, *policies["parameters"]],
            }
        )

    def _policies(self) -> dict[str, list[Any]]:
        """As sections of the definitions."""
        operators = [
            {
                **_pick_fields(row, "vhost", "name"),
                "component": "operator_policy",
                "value": _pick_fields(row, *_POLICY_FIELDS),
            }
            for row in self.rows("operator-policies")
        ]
        return {"policies": self.rows("policies"), "parameters": operators}

    def queues(self, *, needs_totals: bool = False) -> dict[QueueName, Queue]:
        """With `needs_totals`, RabbitMQ asks each queue for its counts, and does not go by its statistics."""
        policies = cache(lambda: Policies(index_definitions(self._policies()), self.release))
        rows = self._queue_rows()
        if not self.is_warren and (needs_totals or any("messages" not in row for row in rows)):
            rows = self._with_totals(rows)
        return {
            QueueName(row["vhost"], row["name"]): read_queue(
                row, self.major, policies, rules=self._quorum_rules
            )
            for row in rows
        }

    def _with_totals(self, rows: list[Item]) -> list[Item]:
        """These counts need no statistics, and to ask for them is no use of a queue that has x-expires."""
        totals = {
            (row["vhost"], row["name"]): _pick_fields(row, *_COUNT_FIELDS)
            for row in self.rows("queues", disable_stats="true", enable_queue_totals="true")
        }
        return [_with_counts(row, totals.get((row["vhost"], row["name"]), {})) for row in rows]

    def _queue_rows(self) -> list[Item]:
        if not self.is_warren:
            return [
                row
                for row in self.rows("queues")
                if get_dotted_field(row, f"arguments.{PURPOSE_ARGUMENT}") != LOCK_PURPOSE
            ]
        return self.rows("queues", settings="true")

    def connection_names(self) -> set[object]:
        return {get_dotted_field(row, _CONNECTION_NAME_FIELD) for row in self.rows("connections")}

    def clients(self) -> list[Client]:
        """All but the migration's own."""
        fields = ("vhost", "user", "peer_host", "protocol", _CONNECTION_NAME_FIELD)
        clients = [
            Client(*[str(get_dotted_field(row, each) or "") for each in fields])
            for row in self.rows("connections")
        ]
        return [
            each
            for each in clients
            if not each.name.startswith((CONNECTION_NAME_PREFIX, f"Shovel {SHOVEL_PREFIX}"))
        ]


class Probes:
    """A connection to each vhost of the other broker."""

    def __init__(self, uri: Uri) -> None:
        self.uri = uri
        self._open: dict[str, Probe] = {}

    @property
    def vhosts(self) -> list[str]:
        """One for each open connection."""
        return [
            vhost
            for vhost, probe in self._open.items()
            if not probe.is_closed
            for _ in range(1 + probe.has_stream_connection)
        ]

    def of(self, vhost: str) -> Probe:
        if vhost not in self._open or self._open[vhost].is_closed:
            self._open[vhost] = Probe(replace(self.uri, vhost=vhost))
        return self._open[vhost]

    def recount(
        self, queues: Mapping[QueueName, Queue], names: Iterable[QueueName]
    ) -> dict[QueueName, Queue]:
        """`queues`, in which those of `names` have their present counts."""
        result = dict(queues)
        by_vhost: dict[str, list[str]] = {}
        for name in names:
            by_vhost.setdefault(name.vhost, []).append(name.queue)
        for vhost, asked in by_vhost.items():
            for queue, reply in zip(asked, self.of(vhost).count(asked), strict=True):
                name = QueueName(vhost, queue)
                result[name] = _recounted(queues[name], reply)
        return result

    def confirm_empty(
        self, queues: Mapping[QueueName, Queue], names: Iterable[QueueName]
    ) -> dict[QueueName, Queue]:
        """`queues`, in which a quorum queue of `names` is empty only if its leader says so.

        All counts of a quorum queue are 0 for a while after its leader has changed.
        """
        result = dict(queues)
        for name in names:
            queue = queues[name]
            # RabbitMQ refuses basic.get at a queue with a single active consumer.
            if not queue.is_quorum or queue.messages != 0 or queue.settings.get("single-active-consumer"):
                continue
            try:
                if self.of(name.vhost).has_message(name.queue):
                    result[name] = replace(queue, ready=1, size_bytes=None)
            except Unavailable as error:
                result[name] = replace(
                    queue, held=None, doubt=f"it does not say whether it is empty ({error})"
                )
                break  # each further one could take as long
        return result

    def close(self) -> None:
        for probe in self._open.values():
            probe.close()


def _recounted(listed: Queue, reply: QueueDeclareOk | None) -> Queue:
    """A passive declaration counts only the messages that are ready."""
    if reply is None:
        return replace(listed, is_down=True)
    # A quorum queue gives this answer also if it has no leader, or takes more than 250 ms.
    may_be_silent = listed.is_quorum and not (reply.message_count or reply.consumer_count)
    # Unacknowledged messages belong to a client or a shovel, and the end waits for those.
    held = 0 if listed.held is None and not _may_hold_back(listed) else listed.held
    is_outdated = reply.message_count > listed.messages_min and not listed.is_stream
    return replace(
        listed,
        ready=listed.ready if may_be_silent else reply.message_count,
        held=held,
        consumers=reply.consumer_count,
        size_bytes=None if is_outdated else listed.size_bytes,
    )


def _may_hold_back(queue: Queue) -> bool:
    """Whether it can have messages that are neither ready nor with a consumer: dead letters, or delayed retries."""
    keeps_dead_letters = queue.settings.get("dead-letter-strategy") == "at-least-once"
    delays_retries = queue.settings.get("delayed-retry-type", "disabled") != "disabled"
    return queue.is_quorum and (keeps_dead_letters or delays_retries)


def read_queue(
    row: Item, major: int | None, policies: Callable[[], Policies], *, rules: Item | None = None
) -> Queue:
    """From a row of the list of queues, or of the definitions. `major` is as in `Broker`.

    RabbitMQ names a queue's policy only with its statistics. Until then, `policies` tell. `rules`: see
    `quorum_compat_arguments`.
    """
    arguments = {**(row.get("arguments") or {}), **row.get(ONLINE_ARGUMENTS_FIELD, {})}
    kind = row.get("type") or arguments.get("x-queue-type")
    kind = kind if kind in ("quorum", "stream") else "classic"
    definition = row.get("effective_policy_definition")
    if definition in (None, ""):  # the latter while the queue is down
        definition = policies().definition(row["vhost"], row["name"], kind)
    if definition:  # the deduplication plugin's key has the prefix
        definition = {key.removeprefix("x-"): value for key, value in definition.items()}
    settings = plain = settings_on_warren(arguments, definition or {}, kind)
    if major is not None:
        settings = effective_on_rabbitmq(arguments, definition or {}, kind, major, rules)
    elif "settings" in row:
        settings = {key: each["value"] for key, each in row["settings"].items() if "no_effect" not in each}
    size_bytes = row.get("message_bytes")
    return Queue(
        settings,
        why_unmovable(row),
        ready=_number(row, "messages_ready"),
        held=_held_count(row),
        consumers=_number(row, "consumers"),
        size_bytes=size_bytes if isinstance(size_bytes, int) else None,
        is_down=row.get("state") in _DOWN_STATES,
        is_stream=kind == "stream",
        is_quorum=kind == "quorum" and major is not None,
        is_subscriber=is_subscriber(row),
        settings_on_warren=None if major is None else plain,
        live=frozenset(name.removeprefix("x-") for name in _live_arguments(row)),
        is_policy_unknown=definition is None,
        has_own_priorities=kind == "quorum" and major is not None and major >= 4,
        uses_priorities=_number(row, "messages_ready_high") > 0
        or any(count for level, count in dict(row.get("messages_by_priority") or {}).items() if level != "4"),
    )


def _held_count(row: Item) -> int | None:
    """RabbitMQ does not name each kind of message that is not ready, but its total has them all."""
    if not isinstance(row.get("messages"), int):
        return None
    named = sum(_number(row, field) for field in _HELD_FIELDS)
    return max(named, _number(row, "messages") - _number(row, "messages_ready"))


def _with_counts(row: Item, counts: Item) -> Item:
    """A size of the statistics does not count for more messages than those had."""
    if not isinstance(counts.get("messages"), int):
        return row
    is_outdated = counts["messages"] > _number(row, "messages")
    return {**row, **counts, "message_bytes": None if is_outdated else row.get("message_bytes")}


def _live_arguments(row: Item) -> Mapping[str, Any]:
    changed = {key: each for key, each in row.get("settings", {}).items() if each["source"] == "change"}
    return row.get(ONLINE_ARGUMENTS_FIELD) or {f"x-{key}": each["value"] for key, each in changed.items()}


def _declaration(row: Item) -> Entity:
    """Before RabbitMQ 3.13, the arguments lack a type that the vhost's default has given."""
    entity, live = _pick_fields(row, *_DECLARATION_FIELDS), _live_arguments(row)
    if row.get("type") in ("quorum", "stream"):
        entity["arguments"] = {"x-queue-type": row["type"], **(row.get("arguments") or {})}
    return entity | {ONLINE_ARGUMENTS_FIELD: live} if live else entity


def _pick_fields(row: Item, *fields: str) -> Entity:
    return {field: row[field] for field in fields if field in row}


def _number(row: Item, field: str) -> int:
    value = row.get(field)
    return value if isinstance(value, int) else 0
