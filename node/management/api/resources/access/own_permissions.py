"""`/api/whoami/permissions`: the caller's own permissions, so that a UI offers only what would be allowed."""

from typing import Any

from node.management.api import errors
from node.management.api.parsing.models import Model, Strings, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.responses.pagination import Listing
from node.session.access.remote_grant import RemoteGrant
from node.session.access.token_scopes import ACTIONS
from node.system.cooperative import map_cooperatively

NAMES_MAX = 500
NAME_CHARS_MAX = 255


class NamesBody(Model):
    names: Strings


class OwnPermissions(Resource, path="whoami/permissions"):
    """The caller's permissions."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """The patterns for each vhost in which the caller has permissions. A token's scopes are shown as patterns."""
        # An administrator has not been asked about yet.
        if isinstance(grant := request.caller.grant, RemoteGrant):
            await request.decided(lambda: list(map(grant.may_enter, request.accessible_vhosts())))
        rows = await map_cooperatively(lambda vhost: _patterns(request, vhost), request.accessible_vhosts())
        return Listing([row for row in rows if row is not None])


class OwnPermissionsCheck(Resource, path="whoami/permissions/{vhost}", serves_retired=True):
    """The caller's permissions, applied to names of queues and exchanges."""

    @takes(NamesBody)
    async def post(self, request: ApiRequest) -> dict[str, list[str]]:
        """Which of the `names` the caller may configure, write and read. They need not exist; nothing changes."""
        vhost, names = request.vhost, request.body(NamesBody).names
        if len(names) > NAMES_MAX or any(len(name) > NAME_CHARS_MAX for name in names):
            raise errors.bad_request(f"names must be a list of at most {NAMES_MAX} queue or exchange names")

        def actions_for(name: str) -> list[str]:
            return [each for each in ACTIONS if request.may(each, vhost, name)]

        if isinstance(request.caller.grant, RemoteGrant):
            await request.decided(lambda: list(map(actions_for, names)))
        rows = list(zip(names, await map_cooperatively(actions_for, names), strict=True))
        return {action: [name for name, actions in rows if action in actions] for action in ACTIONS}


def _patterns(request: ApiRequest, vhost: str) -> dict[str, str] | None:
    grant = request.caller.grant
    if grant is not None:
        patterns = {action: grant.pattern(action, vhost) for action in ACTIONS}
        return {"vhost": vhost, **patterns} if grant.may_enter(vhost) else None
    permission = request.metadata.accounts.permission(request.caller.name, vhost)
    if permission is None:
        return None
    return {"vhost": vhost, **{action: getattr(permission, action) for action in ACTIONS}}
