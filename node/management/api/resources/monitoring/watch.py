"""`/api/watch`: one stream for all that somebody looks at, in place of many requests."""

import json

from pydantic import Field

from node.management.api import errors
from node.management.api.parsing.models import Model, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import EventStream, Resource

QUESTIONS_MAX = 20


class WatchParams(Model):
    ask: str = Field("", description='A JSON list of paths below `/api`, such as `["nodes"]`.')


class Watch(Resource, path="watch"):
    """The answers to several questions, again and again."""

    @takes(query=WatchParams)
    async def get(self, call: ApiRequest) -> EventStream:
        """Send events: `answer` for each answer that has changed, and `round` when all questions were asked again.

        The data of `answer` has the number of the question, the status, and the body. The stream ends after some 25
        seconds. The time between two rounds is so long that a stream takes less than a hundredth of a processor.
        """
        try:
            questions = json.loads(call.params(WatchParams).ask)
        except (ValueError, RecursionError):
            questions = None
        is_list = isinstance(questions, list) and all(isinstance(each, str) for each in questions)
        if not is_list or len(questions) > QUESTIONS_MAX:
            raise errors.bad_request(f"ask is a list in JSON of at most {QUESTIONS_MAX} paths")
        return EventStream(questions)


class DeprecatedWatch(Watch, path="news", operation="LiveNews", is_deprecated=True):
    """Deprecated alias of `/api/watch`."""
