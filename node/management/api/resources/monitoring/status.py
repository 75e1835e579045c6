"""`/api/status`: `/status` behind the API's authentication."""

from dataclasses import asdict
from typing import Any

from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource


class ClusterStatus(Resource, path="status", read_tag=Tag.MONITORING):
    """This node's view of the cluster."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get members, shards with their leaders and replicas, and alarms: `/status` without the queues."""
        return asdict(await request.node.status.full_status())
