"""`/api/history`: cluster-wide rates and queue depths of the last week, which seed the management page's charts."""

from typing import Any

from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.stats.totals import COLUMNS


class ClusterHistory(Resource, path="history", read_tag=Tag.MONITORING):
    """Cluster-wide rates and queue depths, for up to a week."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get rows of a Unix time in seconds and one value per column. Older rows are averages."""
        rows = request.node.stats.local.history.rows()
        return {"columns": list(COLUMNS), "rows": [[at_s, *values] for at_s, values in rows]}
