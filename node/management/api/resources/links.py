"""`/api/links`: shovels, federation links and MQTT bridges. They are created and deleted as parameters."""

from typing import Any

from node.broker.metadata.audit.commands import Detail
from node.broker.metadata.conditions import Kind, Subject
from node.broker.metadata.records import LinkAction
from node.links.kinds import KINDS
from node.management.api import errors
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.link_backlogs import with_backlogs
from node.management.api.responses.pagination import Listing, searchable_columns
from node.management.links import LinkChanges, cluster_links


class Links(Resource, path="links"):
    """Shovels, federation links and MQTT bridges."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them, with state, lag and last error. It needs the tag `monitoring` or `policymaker`."""
        if not request.has_tag(Tag.POLICYMAKER):
            request.require_tag(Tag.MONITORING)
        rows = await with_backlogs(request, await link_rows(request))
        return Listing(rows, names=searchable_columns("parameter", "node", "source", "destination"))


class LinksOfVhost(Links, path="links/{vhost}"):
    """The links of a virtual host."""


class LinkPause(Resource, path="links/{vhost}/{component}/{name}/pause", write_tag=Tag.POLICYMAKER):
    """The pause of all links of a parameter. Their messages wait at the source."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.PARAMETER, request.vhost, request["name"], request["component"])

    async def put(self, request: ApiRequest) -> None:
        """Pause them until a `DELETE`."""
        await _apply_to_path(request, LinkAction.PAUSE)

    async def delete(self, request: ApiRequest) -> None:
        """Resume them."""
        await _apply_to_path(request, LinkAction.RESUME)


class LinkRestart(Resource, path="links/{vhost}/{component}/{name}/restart", write_tag=Tag.POLICYMAKER):
    """The connections of all links of a parameter."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.PARAMETER, request.vhost, request["name"], request["component"])

    async def post(self, request: ApiRequest) -> None:
        """Open them anew. 400 while they are paused."""
        await _apply_to_path(request, LinkAction.RESTART)


class FormerSources(
    Resource, path="links/{vhost}/{component}/{name}/former-sources", write_tag=Tag.POLICYMAKER
):
    """The buffers that a parameter's links no longer use. They are deleted when their messages have arrived."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.PARAMETER, request.vhost, request["name"], request["component"])

    async def delete(self, request: ApiRequest) -> None:
        """Give them up, with their messages."""
        vhost, component, name = names = request.vhost, request["component"], request["name"]
        await request.node.changes.catch_up()
        command = errors.found_or_404(LinkChanges(request.view, request.caller).forget_former_sources(names))
        await request.node.changes.record(
            request.caller, Detail("link", "purged", vhost, name, text="its former sources")
        )
        await request.change(f"{component} {name!r} in vhost {vhost!r}: former sources deleted", command)


async def _apply_to_path(request: ApiRequest, action: LinkAction) -> None:
    await apply_link_action(request, request.vhost, request["component"], request["name"], action)


async def link_rows(request: ApiRequest, component: str | None = None) -> list[dict[str, Any]]:
    """In the vhost of the path; without one, in all that the caller may see."""
    vhosts = set(
        request.metadata.vhosts.names() if request.has_tag(Tag.MONITORING) else request.accessible_vhosts()
    )
    if "vhost" in request.path:
        vhosts = vhosts & {request["vhost"]} or {request.vhost}  # the latter raises 401 or 404
    rows = await cluster_links(request.node.queries, request.node.links)
    return [row for row in rows if row["vhost"] in vhosts and component in (None, row["component"])]


async def apply_link_action(
    request: ApiRequest, vhost: str, component: str, name: str, action: LinkAction
) -> None:
    names, links = (vhost, component, name), LinkChanges(request.view, request.caller)
    await request.node.changes.catch_up()
    parameter = errors.found_or_404(request.metadata.parameters.get(*names) if component in KINDS else None)
    if action is LinkAction.RESUME and not links.has_links(names):
        try:
            links.check(names, parameter.value)
        except ValueError as error:
            raise errors.invalid(error) from None
    await request.change(
        f"{component} {name!r} in vhost {vhost!r}: {action.name.lower()}", links.control(names, action)
    )
