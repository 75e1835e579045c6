"""`/api/log`: the newest lines of the logs of all nodes."""

from typing import Annotated, Any, Final

from pydantic import Field, WithJsonSchema

from node.management.api.parsing.models import Count, Model, falsy_as, one_of, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.system.log_buffer import LogQuery
from node.system.logs import AREAS, LEVELS

LINES_MAX: Final = 1000
LINES_USUAL: Final = 200


class LogParams(Model):
    count: Count = LINES_USUAL
    level: Annotated[str, one_of(LEVELS), falsy_as(LEVELS[0])] = Field(
        LEVELS[0], description="The lowest level."
    )
    area: Annotated[str, WithJsonSchema({"enum": list(AREAS)})] = ""
    text: str = ""
    node: str = ""


class Log(Resource, path="log", sees=Tag.MONITORING):
    """What the nodes have written to their logs."""

    @takes(query=LogParams)
    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The latest lines from each node's log buffer, newest first.

        `unreachable` (deprecated alias: `silent`) lists the nodes that did not respond.
        """
        params = call.params(LogParams)
        node, count = params.node, min(params.count, LINES_MAX)
        wanted = LogQuery(count, params.level, params.area, params.text)
        answer = await call.node.stats.query({"about": "log", "node": node, "wanted": [*wanted]})
        newest = sorted(answer.rows, key=lambda line: line["at_ms"], reverse=True)
        unreachable = [name for name in answer.silent if node in ("", name)]
        return {"lines": newest[:count], "unreachable": unreachable, "silent": unreachable}
