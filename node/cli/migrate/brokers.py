"""Reads the queues and clients of either broker."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from node.cli.api_client import ApiClient
from node.cli.http_client import NotFound, RequestError
from node.cli.migrate.decisions import Client, Name, Queue, obstacle_of
from node.cli.migrate.probe import TITLE, Probe
from node.cli.output import Item, find
from node.links.uri import Uri

SHOVEL_PREFIX: Final = "migrate:"
_LIMITS: Final = ("max-length", "max-length-bytes")
_DOWN: Final = ("down", "crashed", "stopped", "minority")
_CONNECTION_NAME: Final = "client_properties.connection_name"


class Broker:
    """One broker, or one `vhost` of it."""

    def __init__(self, api: ApiClient, vhost: str | None) -> None:
        self.api = api
        self.vhost = vhost
        self.overview: Item = api.get("overview")
        if not isinstance(self.overview, dict) or "rabbitmq_version" not in self.overview:
            raise RequestError(f"{api.target.where} is not the HTTP API of RabbitMQ or Warren")
        self.is_warren = self.overview.get("product_name") == "Warren"
        caller = api.get("whoami")
        self.user: str = caller["name"]
        if "administrator" not in caller["tags"]:
            raise RequestError(f"at {api.target.where}, the user {self.user!r} needs the tag administrator")

    def read_id(self) -> str:
        """The same on all its nodes, and under any address."""
        try:
            return str(self.api.get("global-parameters", "internal_cluster_id")["value"])
        except NotFound:
            return str(self.api.get("cluster-name")["name"])

    def vhosts(self) -> list[str]:
        names = [row["name"] for row in self.api.get("vhosts", columns="name")]
        return [name for name in names if not self.vhost or name == self.vhost]

    def rows(self, *path: str) -> list[Item]:
        return [row for row in self.api.get(*path) if not self.vhost or row.get("vhost") == self.vhost]

    def queues(self) -> dict[Name, Queue]:
        return {Name(row["vhost"], row["name"]): read_queue(row) for row in self.rows("queues")}

    def with_live_limits(self, name: Name, queue: Queue) -> Queue:
        """Warren's list lacks the arguments that were changed on a running queue."""
        if not queue.has_live_limit:
            return queue
        try:
            settings = self.api.get("queues", *name)["settings"]
        except NotFound:
            return queue
        return replace(queue, settings={key: each["value"] for key, each in settings.items()})

    def connection_names(self) -> set[object]:
        return {find(row, _CONNECTION_NAME) for row in self.rows("connections")}

    def clients(self) -> list[Client]:
        """All but the migration's own."""
        fields = ("vhost", "user", "peer_host", "protocol", _CONNECTION_NAME)
        clients = [
            Client(*[str(find(row, each) or "") for each in fields]) for row in self.rows("connections")
        ]
        return [each for each in clients if not each.name.startswith((TITLE, f"Shovel {SHOVEL_PREFIX}"))]

    def delayed(self) -> int:
        """The messages inside RabbitMQ's delayed-message plugin."""
        types = [each["name"] for each in self.overview.get("exchange_types", ())]
        if self.is_warren or "x-delayed-message" not in types:
            return 0
        return sum(_number(row, "messages_delayed") for row in self.rows("exchanges"))


class Probes:
    """A connection to each vhost of the other broker."""

    def __init__(self, uri: Uri) -> None:
        self.uri = uri
        self._open: dict[str, Probe] = {}

    @property
    def vhosts(self) -> list[str]:
        return [vhost for vhost, probe in self._open.items() if not probe.is_closed]

    def of(self, vhost: str) -> Probe:
        if vhost not in self._open or self._open[vhost].is_closed:
            self._open[vhost] = Probe(replace(self.uri, vhost=vhost))
        return self._open[vhost]

    def recount(self, queues: Mapping[Name, Queue], names: Iterable[Name]) -> dict[Name, Queue]:
        """`queues`, in which those of `names` have their present counts."""
        result = dict(queues)
        for name in names:
            if (reply := self.of(name.vhost).count(name.queue)) is None:
                result[name] = replace(queues[name], is_down=True)
            else:
                result[name] = replace(
                    queues[name], ready=reply.message_count, consumers=reply.consumer_count
                )
        return result

    def close(self) -> None:
        for probe in self._open.values():
            probe.close()


def read_queue(row: Item) -> Queue:
    """Of a limit the lower value counts, and otherwise the argument before the policy."""
    policy = row.get("effective_policy_definition") or {}
    arguments = {
        key[2:]: value for key, value in (row.get("arguments") or {}).items() if key.startswith("x-")
    }
    settings: dict[str, Any] = {**policy, **arguments}
    for key in _LIMITS:
        settings.pop(key, None)
        if limits := [
            each[key] for each in (policy, arguments) if isinstance(each.get(key), int) and each[key] >= 0
        ]:
            settings[key] = min(limits)
    return Queue(
        settings,
        obstacle_of(row),
        ready=_number(row, "messages_ready"),
        held=sum(_number(row, f"messages_{each}") for each in ("unacknowledged", "delayed", "dlx")),
        consumers=_number(row, "consumers"),
        size_bytes=_number(row, "message_bytes"),
        is_down=row.get("state") in _DOWN,
        has_live_limit="limit" in row.get("features", ()),
        is_stream="stream" in (row.get("type"), arguments.get("queue-type")),
    )


def _number(row: Item, field: str) -> int:
    value = row.get(field)
    return value if isinstance(value, int) else 0
