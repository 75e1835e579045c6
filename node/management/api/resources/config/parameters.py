"""`/api/parameters` and `/api/global-parameters`: runtime parameters, stored for tools.

Warren itself reads those of links, `log_levels` (node/system/logs.py) and `cluster_name` (cluster.py).
"""

import logging
from collections.abc import Iterable
from typing import Any

from node.broker.metadata import changes
from node.broker.metadata.conditions import Kind, Subject
from node.broker.metadata.policies.parameter import Parameter, protection_parameter_name
from node.broker.metadata.records import NAME_SIZE_MAX
from node.links.kinds import KINDS
from node.links.quantities import normalize_parameter
from node.links.spec import Unsupported
from node.management.api import errors
from node.management.api.parsing.models import Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Created, Resource
from node.management.api.responses.pagination import Listing
from node.management.links import LinkChanges
from node.system import logs

POLICYMAKER = Tag.POLICYMAKER
ENDPOINT_BY_COMPONENT = {
    "vhost-limits": "/api/vhost-limits",
    "policy": "/api/policies",
    "operator_policy": "/api/operator-policies",
}
"""Components that are parameters in RabbitMQ and have their own resource here."""

logger = logging.getLogger(__name__)


class ParameterBody(Model):
    value: Any


class Parameters(Resource, path="parameters", read_tag=POLICYMAKER):
    """Runtime parameters."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those of all virtual hosts that the caller can access."""
        return _list(_selected(request))


class ParametersOfComponent(Resource, path="parameters/{component}", read_tag=POLICYMAKER):
    """The parameters of a component."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those of all virtual hosts that the caller can access."""
        return _list(_selected(request))


class ParametersOfComponentInVhost(
    Resource, operation="ParametersThere", path="parameters/{component}/{vhost}", read_tag=POLICYMAKER
):
    """The parameters of a component in a virtual host."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them."""
        return _list(_selected(request))


class OneParameter(
    Resource, path="parameters/{component}/{vhost}/{name}", read_tag=POLICYMAKER, write_tag=POLICYMAKER
):
    """One parameter."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.PARAMETER, request.vhost, request["name"], request["component"])

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its value."""
        return show_parameter(find_parameter(request, request.vhost, request["component"]))

    @takes(ParameterBody)
    async def put(self, request: ApiRequest) -> Created | None:
        """Set it to `value`. That of a link is validated, and the link runs with the caller's permissions."""
        return await _set(request, request.vhost, request["component"])

    async def delete(self, request: ApiRequest) -> None:
        """Delete it."""
        await clear_parameter(request, find_parameter(request, request.vhost, request["component"]))


class GlobalParameters(Resource, path="global-parameters", read_tag=POLICYMAKER):
    """Global parameters, which belong to no virtual host."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them."""
        return _list(request.metadata.parameters.in_vhost(""))


class OneGlobalParameter(
    Resource, path="global-parameters/{name}", read_tag=POLICYMAKER, write_tag=POLICYMAKER
):
    """One global parameter."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.GLOBAL_PARAMETER, name=request["name"])

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its value."""
        return show_parameter(find_parameter(request, "", ""))

    @takes(ParameterBody)
    async def put(self, request: ApiRequest) -> Created | None:
        """Set it to `value`."""
        _require_admin_if_reserved(request)
        if request["name"] == logs.LEVELS_PARAMETER:
            logs.check_levels(request.body(ParameterBody).value)
        return await _set(request, "", "")

    async def delete(self, request: ApiRequest) -> None:
        """Delete it."""
        _require_admin_if_reserved(request)
        await clear_parameter(request, find_parameter(request, "", ""))


def _require_admin_if_reserved(request: ApiRequest) -> None:
    """The levels of the logs and the protection of a vhost are an administrator's, although they are stored here."""
    if request["name"] == logs.LEVELS_PARAMETER or request["name"].startswith(protection_parameter_name("")):
        request.require_tag(Tag.ADMINISTRATOR)


def _selected(request: ApiRequest) -> list[Parameter]:
    """Those of the vhost and of the component, if the path names them."""
    by_vhost = map(request.metadata.parameters.in_vhost, request.selected_vhosts())
    return [
        one for each in by_vhost for one in each if request.path.get("component") in (None, one.component)
    ]


def _list(parameters: Iterable[Parameter]) -> Listing[Parameter]:
    return Listing(parameters, show_parameter, lambda one: (one.vhost, one.name))


def find_parameter(request: ApiRequest, vhost: str, component: str) -> Parameter:
    return errors.found_or_404(request.metadata.parameters.get(vhost, component, request["name"]))


async def _set(request: ApiRequest, vhost: str, component: str) -> Created | None:
    if component in ENDPOINT_BY_COMPONENT:
        raise errors.bad_request(f"{component} is not a parameter: use {ENDPOINT_BY_COMPONENT[component]}")
    if len(component) > NAME_SIZE_MAX:
        raise errors.bad_request(f"component has more than {NAME_SIZE_MAX} characters")
    value = normalize_parameter(component, request.body(ParameterBody).value)
    name = request["name"]
    names, links = (vhost, component, name), LinkChanges(request.view, request.caller)
    if component in KINDS:
        await request.node.changes.catch_up()  # the new value takes over from the latest one
    try:
        links.check(names, value)
        command = links.set(names, value)
    except ValueError as error:
        if not isinstance(error, Unsupported) or links.has_links(names):
            raise errors.invalid(error) from None
        logger.warning("%s is only stored: %s", _describe_parameter(*names), error)
        command = links.store(names, value)
    is_new = await request.change(
        # A value may hold the password of another broker, so the log does not show it.
        f"{_describe_parameter(vhost, component, name)}: set",
        command,
    )
    return Created() if is_new else None


async def clear_parameter(request: ApiRequest, parameter: Parameter) -> None:
    _, vhost, component, name, _ = parameter
    await request.change(
        f"{_describe_parameter(vhost, component, name)}: deleted",
        lambda request_id: changes.clear_parameter(request_id, vhost, component, name),
    )


def _describe_parameter(vhost: str, component: str, name: str) -> str:
    """The parameter, for the log."""
    if not vhost:
        return f"global parameter {name!r}"
    return f"parameter {name!r} of {component!r} in vhost {vhost!r}"


def show_parameter(parameter: Parameter) -> dict[str, Any]:
    shown = {"name": parameter.name, "value": parameter.value}
    if parameter.vhost:
        shown |= {"vhost": parameter.vhost, "component": parameter.component}
    return shown
