"""`/api/watch`: one stream for all that somebody looks at, in place of many requests."""

import json

from node.management.api import errors
from node.management.api.request import ApiRequest
from node.management.api.resource import EventStream, Resource
from node.management.api.schemas import TEXT, takes

QUESTIONS_MAX = 20


class Watch(Resource, path="watch"):
    """The answers to several questions, again and again."""

    @takes(query={"ask": TEXT | {"description": 'A list in JSON of paths below `/api`, like `["nodes"]`.'}})
    async def get(self, call: ApiRequest) -> EventStream:
        """Send events: `answer` for each answer that has changed, and `round` when all questions were asked again.

        The data of `answer` has the number of the question, the status, and the body. The stream ends after some 25
        seconds. The time between two rounds is so long that a stream takes less than a hundredth of a processor.
        """
        try:
            questions = json.loads(call.query.get("ask", ""))
        except (ValueError, RecursionError):
            questions = None
        is_list = isinstance(questions, list) and all(isinstance(each, str) for each in questions)
        if not is_list or len(questions) > QUESTIONS_MAX:
            raise errors.bad_request(f"ask is a list in JSON of at most {QUESTIONS_MAX} paths")
        return EventStream(questions)


class DeprecatedWatch(Watch, path="news", operation="LiveNews", is_deprecated=True):
    """Deprecated alias of `/api/watch`."""
