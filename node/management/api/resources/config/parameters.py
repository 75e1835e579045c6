"""`/api/parameters` and `/api/global-parameters`: values that the cluster keeps for tools.

It reads only two of them itself: `log_levels` (node/system/logs.py) and `cluster_name` (cluster.py).
"""

from collections.abc import Iterable
from typing import Any

from node.broker.metadata import changes
from node.broker.metadata.policies.parameter import Parameter
from node.broker.metadata.records import NAME_SIZE_MAX
from node.broker.version import Behaviour
from node.management.api import errors
from node.management.api.parsing.models import Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Created, Resource
from node.management.api.responses.pagination import Listing
from node.system import logs

ONLY = Tag.POLICYMAKER
ELSEWHERE = {
    "vhost-limits": "/api/vhost-limits",
    "policy": "/api/policies",
    "operator_policy": "/api/operator-policies",
}
"""Components whose values are no parameters here."""
UPSTREAM = "federation-upstream"


class ParameterBody(Model):
    value: Any


class Parameters(Resource, path="parameters", sees=ONLY):
    """The parameters of all virtual hosts that the caller may enter."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return _list(
            [
                one
                for vhost in call.open_vhosts()
                for one in call.node.core.metadata.parameters.in_vhost(vhost)
            ]
        )


class ParametersOfComponent(Resource, path="parameters/{component}", sees=ONLY):
    """The parameters of a component."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return _list([one for vhost in call.open_vhosts() for one in _of_component(call, vhost)])


class ParametersThere(Resource, path="parameters/{component}/{vhost}", sees=ONLY):
    """The parameters of a component in a virtual host."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return _list(_of_component(call, call.vhost))


class OneParameter(Resource, path="parameters/{component}/{vhost}/{name}", sees=ONLY, changes=ONLY):
    """One parameter."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The same as in the lists."""
        return show_parameter(_find(call, call.vhost, call["component"]))

    @takes(ParameterBody)
    async def put(self, call: ApiRequest) -> Created | None:
        """Set it to the `value` of the body."""
        return await _set(call, call.vhost, call["component"])

    async def delete(self, call: ApiRequest) -> None:
        """Delete it."""
        await _clear(call, _find(call, call.vhost, call["component"]))


class GlobalParameters(Resource, path="global-parameters", sees=ONLY):
    """The parameters that belong to no virtual host."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return _list(call.node.core.metadata.parameters.in_vhost(""))


class OneGlobalParameter(Resource, path="global-parameters/{name}", sees=ONLY, changes=ONLY):
    """One global parameter."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The same as in the list."""
        return show_parameter(_find(call, "", ""))

    @takes(ParameterBody)
    async def put(self, call: ApiRequest) -> Created | None:
        """Set it to the `value` of the body."""
        if call["name"] == logs.PARAMETER:
            call.require_tag(Tag.ADMINISTRATOR)
            logs.check_levels(call.body(ParameterBody).value)
        return await _set(call, "", "")

    async def delete(self, call: ApiRequest) -> None:
        """Delete it."""
        await _clear(call, _find(call, "", ""))


def _of_component(call: ApiRequest, vhost: str) -> list[Parameter]:
    return [
        one
        for one in call.node.core.metadata.parameters.in_vhost(vhost)
        if one.component == call["component"]
    ]


def _list(parameters: Iterable[Parameter]) -> Listing[Parameter]:
    return Listing(parameters, show_parameter, lambda one: (one.vhost, one.name))


def _find(call: ApiRequest, vhost: str, component: str) -> Parameter:
    parameter = call.node.core.metadata.parameters.get(vhost, component, call["name"])
    if parameter is None:
        raise errors.not_found()
    return parameter


async def _set(call: ApiRequest, vhost: str, component: str) -> Created | None:
    await call.require(Behaviour.RELEASE_0_3)
    if component in ELSEWHERE:
        raise errors.bad_request(f"{component} is no parameter: use {ELSEWHERE[component]}")
    if len(component) > NAME_SIZE_MAX:
        raise errors.bad_request(f"component has more than {NAME_SIZE_MAX} characters")
    value = call.body(ParameterBody).value
    if component == UPSTREAM and not (isinstance(value, dict) and value.get("uri")):
        # There is no federation here. But RabbitMQ, which may import this, would refuse all of the definitions.
        raise errors.bad_request(f"Validation failed: the value of {UPSTREAM} needs a uri")
    name = call["name"]
    is_new = await call.change(
        # A value may hold the password of another broker, so the log does not show it.
        f"{_name_of(vhost, component, name)}: set",
        lambda request_id: changes.set_parameter(request_id, vhost, component, name, value),
    )
    return Created() if is_new else None


async def _clear(call: ApiRequest, parameter: Parameter) -> None:
    await call.require(Behaviour.RELEASE_0_3)
    _, vhost, component, name, _ = parameter
    await call.change(
        f"{_name_of(vhost, component, name)}: deleted",
        lambda request_id: changes.clear_parameter(request_id, vhost, component, name),
    )


def _name_of(vhost: str, component: str, name: str) -> str:
    """The parameter, for the log."""
    if not vhost:
        return f"global parameter {name!r}"
    return f"parameter {name!r} of {component!r} in vhost {vhost!r}"


def show_parameter(parameter: Parameter) -> dict[str, Any]:
    """A parameter in JSON."""
    shown = {"name": parameter.name, "value": parameter.value}
    if parameter.vhost:
        shown |= {"vhost": parameter.vhost, "component": parameter.component}
    return shown
