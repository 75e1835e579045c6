"""`/api/whoami`: the caller."""

from typing import Any

from node.management.api.request import ApiRequest
from node.management.api.resource import Resource


class Whoami(Resource, path="whoami"):
    """Who asks."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """Name and tags."""
        return {"name": call.caller.name, "tags": list(call.caller.tags)}
