"""`/api/log`: the newest lines of the logs of all nodes."""

from typing import Annotated, Any, Final

from pydantic import Field, WithJsonSchema

from cluster.roster import node_name_of
from node.management.api.parsing.models import Count, Model, falsy_as, one_of, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.stats.local import LogLines
from node.system.log_buffer import LogQuery
from node.system.logs import AREAS, LEVELS

LINES_MAX: Final = 1000
LINES_DEFAULT: Final = 200


class LogParams(Model):
    count: Count = LINES_DEFAULT
    level: Annotated[str, one_of(LEVELS), falsy_as(LEVELS[0])] = Field(
        LEVELS[0], description="The lowest level."
    )
    area: Annotated[str, WithJsonSchema({"enum": list(AREAS)})] = ""
    text: str = ""
    node: str = ""


class Log(Resource, path="log", read_tag=Tag.MONITORING):
    """The recent log of the cluster."""

    @takes(query=LogParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """The latest lines from each node's log buffer, newest first.

        `unreachable` lists the nodes that did not respond.
        """
        params = request.params(LogParams)
        node, count = params.node, min(params.count, LINES_MAX)
        query = LogQuery(count, params.level, params.area, params.text)
        reported = await request.node.queries.ask_all(LogLines(node, query))
        newest = sorted(reported.rows, key=lambda line: line["at_ms"], reverse=True)
        unreachable = [name for name in reported.unreachable if node in ("", name, node_name_of(name))]
        return {"lines": newest[:count], "unreachable": unreachable}
