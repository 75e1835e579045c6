"""`/api/status`: what `/status` tells, for people and programs that log in."""

from dataclasses import asdict
from typing import Any

from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource


class ClusterStatus(Resource, path="status", sees=Tag.MONITORING):
    """The shards with their leaders and copies, and the alarms, as the node that is asked sees them."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """Everything but the queues."""
        return asdict(call.node.status.status())
