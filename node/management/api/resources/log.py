"""`/api/log`: the newest lines of the logs of all nodes."""

from typing import Any, Final

from node.management.api import errors
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.schemas import COUNT, TEXT, one_of, takes
from node.management.api.values import non_negative_int
from node.system.log_buffer import LogQuery
from node.system.logs import AREAS, LEVELS

LINES_MAX: Final = 1000
LINES_USUAL: Final = 200


class Log(Resource, path="log", sees=Tag.MONITORING):
    """What the nodes have written to their logs."""

    @takes(
        query={
            "count": COUNT,
            "level": one_of(*LEVELS) | {"description": "The lowest one."},
            "area": one_of(*AREAS),
            "text": TEXT,
            "node": TEXT,
        }
    )
    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The latest lines from each node's log buffer, newest first.

        `unreachable` (deprecated alias: `silent`) lists the nodes that did not respond.
        """
        query = call.query
        node = query.get("node", "")
        level = query.get("level") or LEVELS[0]
        if level not in LEVELS:
            raise errors.bad_request(f"level must be one of {', '.join(LEVELS)}")
        count = min(non_negative_int("count", query.get("count", LINES_USUAL)), LINES_MAX)
        wanted = LogQuery(count, level, query.get("area", ""), query.get("text", ""))
        answer = await call.node.stats.query({"about": "log", "node": node, "wanted": [*wanted]})
        newest = sorted(answer.rows, key=lambda line: line["at_ms"], reverse=True)
        unreachable = [name for name in answer.silent if node in ("", name)]
        return {"lines": newest[:count], "unreachable": unreachable, "silent": unreachable}
