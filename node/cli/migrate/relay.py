"""The relay queues of a migration: one in each vhost of the old broker that has subscribers (subscribers.py).

A relay's shovel hands its messages to Warren's subscribers alone. So a queue that moves gets no second copy, and no
message returns by a link. Without its shovel, a relay is bounded, and deletes itself.
"""

import json
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from node.broker.exchanges.federation_upstream import PURPOSE_ARGUMENT
from node.broker.topics.names import binding_key_of, split_share
from node.cli.http_client import NotFound, RequestError, Unavailable
from node.cli.migrate.brokers import Broker
from node.cli.migrate.decisions import RELAY_PURPOSE, Queue, QueueName, Survey
from node.cli.migrate.ledger import digest
from node.cli.migrate.report import Report
from node.cli.migrate.subscribers import LINGER_S, TOPIC_KEYS_MAX, Route, Side, may_take_more, wanted_routes
from node.cli.output import Item
from node.limits import NAME_BYTES_MAX

RELAY_PREFIX: Final = "warren-migration-subscribers-"
RELAY_MESSAGES_MAX: Final = 500_000
RELAY_BYTES_MAX: Final = 256 << 20
"""Beyond these it drops its oldest messages. To refuse new ones would fail the old broker's publishers."""
RELAY_EXPIRY_MS: Final = 600_000
CHANGES_PER_ROUND_MAX: Final = 1_000
PARALLEL_CHANGES: Final = 8
SUBSCRIBERS_NOTE: Final = (
    "subscribers with exclusive or auto-delete queues, and those of MQTT, get the old broker's new messages "
    f"through its queue {RELAY_PREFIX}*, while this command runs"
)
SUBSCRIBERS_BACK_NOTE: Final = (
    "on the way back, subscribers with exclusive or auto-delete queues, and those of MQTT, get only what is "
    "published on their own broker: move them together with their publishers"
)
_MQTT_EXCHANGE: Final = "amq.topic"


class Relays:
    """Attributes: queue: the name of each. By `old_id`, the shovels from two brokers have different names."""

    def __init__(self, report: Report, old_id: str, *, old: Broker, new: Broker) -> None:
        self._report, self._old_broker, self._new_broker = report, old, new
        self.queue = RELAY_PREFIX + digest(old_id)
        self._wanted_s: dict[tuple[str, Route], float] = {}  # when a vhost's route last had a subscriber

    def marked(self, queues: Mapping[QueueName, Queue]) -> dict[QueueName, Queue]:
        """Those of the old broker's queues that are relays, and whose vhost the new one has for their shovel."""
        names = [name for name in queues if name.queue == self.queue]
        vhosts = self._new_broker.vhosts() if names else []
        return {
            name: replace(queues[name], obstacle="", is_relay=True) for name in names if name.vhost in vhosts
        }

    def update(self, survey: Survey) -> None:
        """Make the relays match the subscribers."""
        new_vhosts = self._new_broker.vhosts()
        for vhost in self._old_broker.vhosts():
            try:
                self._update_vhost(vhost, survey, is_imported=vhost in new_vhosts)
            except Unavailable:
                raise
            except NotFound:
                continue  # it has just been deleted
            except RequestError as error:
                self._report.notes(
                    [f"subscribers in {vhost!r} miss what is published on the old broker: {error}"]
                )

    def delete(self) -> None:
        for row in self._old_broker.rows("queues", columns="vhost,name"):
            if row["name"] == self.queue:
                with suppress(NotFound):
                    self._old_broker.api.delete("queues", row["vhost"], self.queue)

    def _update_vhost(self, vhost: str, survey: Survey, *, is_imported: bool) -> None:
        relay = survey.old.get(QueueName(vhost, self.queue))
        old_queues, new_queues = _subscriber_queues(survey.old, vhost), _subscriber_queues(survey.new, vhost)
        old_topics = _mqtt_routes(self._old_broker, vhost)
        new_topics = _mqtt_routes(self._new_broker, vhost) if is_imported else []
        if not (relay or old_queues or new_queues or old_topics or new_topics):
            return
        old = Side(old_queues, self._old_broker.api.get("bindings", vhost), old_topics)
        new = (
            Side(new_queues, self._new_broker.api.get("bindings", vhost), new_topics)
            if is_imported
            else Side()
        )
        exchanges = {row["name"]: row for row in self._old_broker.api.get("exchanges", vhost)}
        wanted = wanted_routes(old=old, new=new, exchanges=exchanges, relay=self.queue)
        if relay is None:
            if not wanted:
                return
            self._declare(vhost)
        elif relay.ready >= RELAY_MESSAGES_MAX * 0.9 or (relay.size_bytes or 0) >= RELAY_BYTES_MAX * 0.9:
            self._report.notes(
                [
                    f"subscribers in {vhost!r} may miss messages, since their relay is full: slow down the publishers"
                ]
            )
        present = {
            Route.of(row): row
            for row in old.bindings
            if row["source"] and (row["destination_type"], row["destination"]) == ("queue", self.queue)
        }
        missing = [each for each in wanted if each not in present]
        unused = list(self._unused(vhost, wanted, present, exchanges))
        with ThreadPoolExecutor(PARALLEL_CHANGES) as pool:
            list(pool.map(partial(self._bind, vhost), missing[:CHANGES_PER_ROUND_MAX]))
            list(pool.map(self._unbind, unused[:CHANGES_PER_ROUND_MAX]))

    def _unused(
        self, vhost: str, wanted: list[Route], present: Mapping[Route, Item], exchanges: Mapping[str, Item]
    ) -> Iterator[Item]:
        """The bindings that have lingered long enough."""
        now_s = time.monotonic()
        self._wanted_s |= {(vhost, each): now_s for each in wanted}
        for route in present.keys() - wanted:
            is_over = now_s >= self._wanted_s.setdefault((vhost, route), now_s) + LINGER_S
            if is_over or not may_take_more(exchanges.get(route.exchange, {})):
                del self._wanted_s[vhost, route]
                yield present[route]

    def _declare(self, vhost: str) -> None:
        if not self._new_broker.api.get("overview").get("takes_relays"):
            raise RequestError("that needs release 1.3 on all of Warren's nodes")
        arguments = {
            PURPOSE_ARGUMENT: RELAY_PURPOSE,
            "x-queue-type": "classic",
            "x-max-length": RELAY_MESSAGES_MAX,
            "x-max-length-bytes": RELAY_BYTES_MAX,
            "x-overflow": "drop-head",
            "x-expires": RELAY_EXPIRY_MS,
        }
        self._old_broker.api.put("queues", vhost, self.queue, body={"durable": True, "arguments": arguments})

    def _bind(self, vhost: str, route: Route) -> None:
        body = {"routing_key": route.key, "arguments": json.loads(route.arguments)}
        try:
            self._old_broker.api.post("bindings", vhost, "e", route.exchange, "q", self.queue, body=body)
        except Unavailable:
            raise
        except NotFound:
            return  # the exchange has just been deleted
        except RequestError as error:
            where = f"exchange {route.exchange!r} in {vhost!r}"
            self._report.notes(
                [f"subscribers of the {where} miss what is published on the old broker: {error}"]
            )

    def _unbind(self, row: Item) -> None:
        key = row["properties_key"]
        if (
            key in (".", "..") and not self._old_broker.is_warren
        ):  # RabbitMQ would resolve that part of the path
            key = key.replace(".", "%2E")
        with suppress(NotFound):
            self._old_broker.api.delete("bindings", row["vhost"], "e", row["source"], "q", self.queue, key)


def _subscriber_queues(queues: Mapping[QueueName, Queue], vhost: str) -> set[str]:
    return {name.queue for name, queue in queues.items() if name.vhost == vhost and queue.is_subscriber}


def _mqtt_routes(broker: Broker, vhost: str) -> list[Route]:
    """Of a Warren. On RabbitMQ, the subscriptions of MQTT are bindings."""
    if not broker.is_warren:
        return []
    page = broker.api.get("mqtt", "subscriptions", vhost, count=str(TOPIC_KEYS_MAX))
    keys = {binding_key_of(split_share(row["filter"])[1]) for row in page["items"]}
    if page["next"] or any(len(key.encode()) > NAME_BYTES_MAX for key in keys):
        keys = {"#"}
    return [Route(_MQTT_EXCHANGE, key) for key in sorted(keys)]
