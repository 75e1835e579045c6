"""`/api/federation-links`: federation among the links, as RabbitMQ's plugin shows it."""

import datetime as dt
from typing import Any

from node.broker.metadata.records import LinkAction
from node.links.federation.upstreams import UPSTREAM
from node.management.api import errors
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.links import apply_link_action, link_rows
from node.management.api.responses.pagination import Listing

_STATUSES = {"starting": "starting", "running": "running", "blocked": "error", "failed": "error"}
"""All others are `shutdown`."""
_UP_STATES = ("starting", "running")


class FederationLinks(Resource, path="federation-links", read_tag=Tag.MONITORING):
    """Federation links, in RabbitMQ's terms. `/api/links` tells more."""

    hidden_states: tuple[str, ...] = ()

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List their statuses."""
        rows = [row for row in await link_rows(request, UPSTREAM) if row["state"] not in self.hidden_states]
        rows.sort(key=lambda row: (row["vhost"], row["name"], row["parameter"]))
        return Listing([_status(request, row) for row in rows])


class FederationLinksOfVhost(FederationLinks, path="federation-links/{vhost}"):
    """Federation links of a virtual host."""


class FederationLinksDown(FederationLinks, path="federation-links/state/down"):
    """Federation links that neither run nor start."""

    hidden_states = _UP_STATES


class FederationLinksDownOfVhost(FederationLinksDown, path="federation-links/{vhost}/state/down"):
    """Federation links of a virtual host that neither run nor start."""


class FederationLinkRestart(
    Resource, path="federation-links/vhost/{vhost}/{id}/{node}/restart", write_tag=Tag.POLICYMAKER
):
    """The connections of a federation link, on whichever node it runs now."""

    async def delete(self, request: ApiRequest) -> None:
        """Open them anew, with those of all other links of its upstream."""
        vhost, rows = request.vhost, await link_rows(request, UPSTREAM)
        row = errors.found_or_404(
            next((row for row in rows if row["details"].get("id") == request["id"]), None)
        )
        await apply_link_action(request, vhost, UPSTREAM, row["parameter"], LinkAction.RESTART)


def _status(request: ApiRequest, row: dict[str, Any]) -> dict[str, Any]:
    view = request.view
    since = dt.datetime.fromtimestamp((row["since"] or view.now_ms()) / 1000, dt.UTC)
    status = {
        "id": "",  # an invalid upstream has no details
        "node": row["node"] or view.node_name,
        "vhost": row["vhost"],
        "upstream": row["parameter"],
        "status": _STATUSES.get(row["state"], "shutdown"),
        "timestamp": f"{since:%Y-%m-%d %H:%M:%S}",
        **row["details"],
    }
    if row["state"] not in _UP_STATES:
        status["error"] = row["reason"] or row["state"]
    return status
