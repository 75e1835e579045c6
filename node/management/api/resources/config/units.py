"""`/api/units`: how the node reads a duration, a size or a rate. So the page needs no parser of its own."""

from typing import Any

from pydantic import Field

from node.broker.metadata.accounts.limits import spell_limit
from node.broker.quantities import spell_argument
from node.management.api.parsing.models import LONG_DIGITS_MAX, Model, is_number, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource


class UnitsParams(Model):
    value: str = Field("", description="Such as `1h30m`, `10GiB`, `600/min` or a number.")


class Units(Resource, path="units/{name}"):
    """What a value means for a queue argument, a key of a policy, or a limit."""

    @takes(query=UnitsParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get it in words, such as `10 months`. `meaning` is empty unless it is a valid duration, size or rate."""
        name, text = request["name"], request.params(UnitsParams).value.strip()
        value = int(text) if is_number(text, LONG_DIGITS_MAX) else text
        return {"meaning": spell_argument(name, value) or spell_limit(name, value)}
