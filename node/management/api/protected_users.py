"""The tag `protected` keeps administrators from changing or deleting a user. The operator of a node can force it."""

from typing import Final

from node.auth.client_address import is_loopback
from node.management.api.parsing.models import Model
from node.management.api.request import ApiRequest
from node.system.local_secret import USER

TAG: Final = "protected"
REFUSAL: Final = "Protected users cannot be modified via the HTTP API"
"""RabbitMQ's text."""
REMEDY: Final = "on a node's machine, use `warren users` with --force, or rabbitmqctl in the image"


class ForceParams(Model):
    force: str = "false"


def is_protected(request: ApiRequest, name: str) -> bool:
    """Whether this request must leave the user as it is."""
    user = request.metadata.accounts.user(name)
    if user is None or TAG not in user.tags:
        return False
    return not (request.params(ForceParams).force == "true" and _is_local_operator(request))


def _is_local_operator(request: ApiRequest) -> bool:
    """The tools of the image have proved by their secret that they are no proxy: see `LocalLogin`."""
    if request.caller.name == USER and request.caller.grant is not None:
        return is_loopback(request.host) or any(port.host == request.host for port in request.node.ports)
    return request.node.trusts_loopback and is_loopback(request.host)
