"""`/api/history`: what went on in the last days. The management page begins its charts with it."""

from typing import Any

from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.stats.totals import COLUMNS


class ClusterHistory(Resource, path="history", sees=Tag.MONITORING):
    """What went on in the whole cluster, as far as its nodes remember."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """Rows with a time in seconds since 1970 and the values of the columns. Older rows are means."""
        rows = call.node.stats.local.history.rows()
        return {"columns": list(COLUMNS), "rows": [[at_s, *values] for at_s, values in rows]}
