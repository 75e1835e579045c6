"""`/api/doctor`: the cluster against the production checklist."""

from typing import Any

from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.doctor.report import examine


class Doctor(Resource, path="doctor", read_tag=Tag.MONITORING, is_long=True):
    """The production checklist."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Check the cluster against it. The status is 200 whatever is found.

        `findings` have a `problem`, a `remedy` and `commands`. `unchecked` has the items that a silent node or the
        caller's rights leave open, and `unknown` what no node can know. `passed` names all other items.
        """
        return await examine(request)
