"""`/api/watch`: one event stream in place of polling many resources."""

import json

from pydantic import Field

from node.management.api import errors
from node.management.api.parsing.models import Model, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import EventStream, Resource

PATHS_MAX = 20


class WatchParams(Model):
    ask: str = Field("", description='A JSON list of paths below `/api`, such as `["nodes"]`.')


class Watch(Resource, path="watch"):
    """Changes of several resources, as server-sent events."""

    @takes(query=WatchParams)
    async def get(self, request: ApiRequest) -> EventStream:
        """Poll the paths in `ask`. Sends `answer` for each response that has changed, and `round` after each poll.

        The data of `answer` is the index of the path, the status, the body and any ETag. The stream ends after about
        25 seconds. Polls are spaced so that a stream uses less than 1 % of a CPU, unless a node or a leader changes.
        """
        try:
            paths = json.loads(request.params(WatchParams).ask)
        except ValueError, RecursionError:
            paths = None
        is_list = isinstance(paths, list) and all(isinstance(each, str) for each in paths)
        if not is_list or len(paths) > PATHS_MAX:
            raise errors.bad_request(f"ask must be a JSON list of at most {PATHS_MAX} paths")
        return EventStream(paths)
