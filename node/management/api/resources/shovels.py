"""`/api/shovels`: the shovels among the links, as RabbitMQ's plugin shows them."""

import datetime as dt
from typing import Any

from node.broker.metadata.conditions import Kind, Subject
from node.broker.metadata.records import LinkAction
from node.links.shovel.kind import SHOVEL
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.config.parameters import clear_parameter, find_parameter, show_parameter
from node.management.api.resources.links import apply_link_action, link_rows

_RABBITMQ_STATES = {"starting": "starting", "running": "running", "blocked": "running"}
"""RabbitMQ calls all others terminated."""


class Shovels(Resource, path="shovels", read_tag=Tag.MONITORING):
    """Shovels, in RabbitMQ's terms. `/api/links` tells more."""

    async def get(self, request: ApiRequest) -> list[Any]:
        """List their statuses."""
        rows = await link_rows(request, SHOVEL.component)
        return [_status(request, row) for row in sorted(rows, key=lambda row: (row["vhost"], row["name"]))]


class ShovelsOfVhost(Shovels, path="shovels/{vhost}"):
    """Shovels of a virtual host."""


class OneShovel(
    Resource, path="shovels/vhost/{vhost}/{name}", read_tag=Tag.POLICYMAKER, write_tag=Tag.POLICYMAKER
):
    """One shovel."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.PARAMETER, request.vhost, request["name"], SHOVEL.component)

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its parameter."""
        return show_parameter(find_parameter(request, request.vhost, SHOVEL.component))

    async def delete(self, request: ApiRequest) -> None:
        """Delete it."""
        await clear_parameter(request, find_parameter(request, request.vhost, SHOVEL.component))


class ShovelRestart(Resource, path="shovels/vhost/{vhost}/{name}/restart", write_tag=Tag.POLICYMAKER):
    """The connections of a shovel."""

    async def delete(self, request: ApiRequest) -> None:
        """Open them anew."""
        await apply_link_action(request, request.vhost, SHOVEL.component, request["name"], LinkAction.RESTART)


def _status(request: ApiRequest, row: dict[str, Any]) -> dict[str, Any]:
    view, state = request.view, _RABBITMQ_STATES.get(row["state"], "terminated")
    since = dt.datetime.fromtimestamp((row["since"] or view.now_ms()) / 1000, dt.UTC)
    remaining = "unlimited" if row["remaining"] is None else row["remaining"]
    status = {
        **{key: row[key] for key in ("name", "vhost", "forwarded", "pending")},
        "node": row["node"] or view.node_name,
        "type": "dynamic",
        "timestamp": f"{since:%Y-%m-%d %H:%M:%S}",
        "state": state,
        "remaining": remaining,
        "remaining_unacked": remaining,
        **row["details"],
    }
    if state == "running":
        status["blocked_status"] = row["state"]
    if row["reason"] or state == "terminated":
        status["reason"] = row["reason"] or row["state"]
    return status
