"""`/api/whoami`: the caller."""

from typing import Any

from node.management.api.request import ApiRequest
from node.management.api.resource import Resource


class Whoami(Resource, path="whoami"):
    """The authenticated user."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get the name and tags."""
        return {"name": request.caller.name, "tags": list(request.caller.tags)}
