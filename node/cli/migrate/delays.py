"""Counts the messages inside RabbitMQ's delayed-message plugin.

The plugin keeps a message on the node that took it, and a node's API counts only its own. So each node is asked.
"""

from collections.abc import Sequence
from typing import Final
from urllib.parse import urlsplit

from node.cli.api_client import ApiClient
from node.cli.http_client import RequestError
from node.cli.migrate.brokers import Broker
from node.cli.migrate.decisions import Delayed, QueueName, SkipForcePatterns
from node.cli.output import Item

DELAYED_TYPE: Final = "x-delayed-message"
NODE_TIMEOUT_S: Final = 5
_SKIP_ADVICE: Final = "or --skip the delayed exchanges"


class DelayCounter:
    """`addresses`: of the APIs of single nodes, as the operator has given them."""

    def __init__(self, broker: Broker, addresses: Sequence[str], choices: SkipForcePatterns) -> None:
        self._broker, self._addresses, self._choices = broker, addresses, choices
        self._address_by_node: dict[str, str] = {}  # where it has last answered

    def count(self) -> list[Delayed]:
        """For each node. There is none if no exchange delays."""
        broker = self._broker
        types = [each["name"] for each in broker.overview.get("exchange_types", ())]
        if broker.is_warren or DELAYED_TYPE not in types or not self._delaying(broker.rows("exchanges")):
            return []
        nodes = broker.nodes()
        if not nodes:
            doubt = (
                f"unknown, since only a user with the tag monitoring sees the nodes: add it, {_SKIP_ADVICE}"
            )
            return [Delayed("that took them", None, doubt)]
        return [self._count_on(node, is_alone=len(nodes) == 1) for node in nodes]

    def _count_on(self, node: Item, *, is_alone: bool) -> Delayed:
        name = node["name"]
        if not node.get("running", True):
            return Delayed(name, None, f"unknown, since it is down: start it, {_SKIP_ADVICE}")
        for address in [self._broker.api.target.where] if is_alone else self._candidates(name):
            if (count := self._ask(address, name)) is not None:
                self._address_by_node[name] = address
                return Delayed(name, count)
        doubt = f"unknown, since its HTTP API was not reached: give that with --from-node, {_SKIP_ADVICE}"
        return Delayed(name, None, doubt)

    def _candidates(self, node: str) -> list[str]:
        """They keep the scheme of --from: a password that was given for TLS is never sent without it."""
        overview, own = self._broker.overview, self._broker.api.target.where
        url = urlsplit(own)
        ports = [
            each["port"]
            for each in overview.get("listeners", ())
            if (each["node"], each["protocol"]) == (node, url.scheme)
        ]
        host = node.partition("@")[2]
        named = [f"{url.scheme}://{host}:{port}{url.path}" for port in ports or [url.port] if port]
        last = [self._address_by_node[node]] if node in self._address_by_node else []
        return list(dict.fromkeys([*last, *self._addresses, *named, own]))

    def _ask(self, address: str, node: str) -> int | None:
        """None: that node does not answer there. Behind a load balancer, each request may reach another one."""
        api = ApiClient(address, timeout_s=NODE_TIMEOUT_S, is_patient=False)
        api.target = self._broker.api.target._replace(where=address)

        def is_that_node() -> bool:
            return bool(api.get("overview", columns="node").get("node") == node)

        try:
            if not (is_that_node() and is_that_node()):
                return None
            rows = api.get("exchanges", disable_stats="true")
            if not is_that_node():
                return None
        except RequestError:
            return None
        counts = [row.get("messages_delayed") for row in self._delaying(rows)]
        known = [each for each in counts if isinstance(each, int)]
        return sum(known) if len(known) == len(counts) else None

    def _delaying(self, exchanges: list[Item]) -> list[Item]:
        """Those for whose messages the end waits."""
        return [
            row
            for row in exchanges
            if row["type"] == DELAYED_TYPE
            and self._broker.vhost in (None, row["vhost"])
            and not self._choices.skips(QueueName(row["vhost"], row["name"]))
        ]
