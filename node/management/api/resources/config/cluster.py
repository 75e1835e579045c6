"""Small resources about the whole cluster, most of them for tools that want an answer."""

from typing import Any

from node.broker.metadata import changes
from node.broker.version import Behaviour
from node.management.api import errors
from node.management.api.parsing.models import Model, takes
from node.management.api.request import ApiRequest, ManagedNode, Tag
from node.management.api.resource import Resource
from node.management.api.responses.pagination import Listing

FEATURES = {
    "implicit_default_bindings": "Default bindings are now implicit, instead of being stored in the database",
    "quorum_queue": "Support queues of type `quorum`",
    "detailed_queues_endpoint": "The list of queues is at /api/queues/detailed, too",
    "drop_unroutable_metric": "Messages without a queue are counted",
    "empty_basic_get_metric": "A basic.get that finds no message is counted",
    "stream_queue": "Listed because NServiceBus does not start without it. Queues of type `stream` are refused",
    "virtual_host_metadata": "Virtual hosts have a description and tags",
    "user_limits": "Configure connection and channel limits for a user",
}
"""What clients find here of that which RabbitMQ calls a feature flag."""
NAME = "cluster_name"
"""The global parameter that has the name, as in RabbitMQ. So it moves with the definitions."""


class ClusterNameBody(Model):
    name: str


class ClusterName(Resource, path="cluster-name", changes=Tag.ADMINISTRATOR):
    """The name of the cluster."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The name."""
        return {"name": shown_name(call.node)}

    @takes(ClusterNameBody)
    async def put(self, call: ApiRequest) -> None:
        """Change what people are shown. The nodes know their cluster by the setting `cluster_name`, which stays."""
        await call.require(Behaviour.RELEASE_0_3)
        name = call.body(ClusterNameBody).name
        await call.change(
            f"cluster name: {name!r}",
            lambda request_id: changes.set_parameter(request_id, "", "", NAME, name),
        )


def shown_name(node: ManagedNode) -> str:
    """The name that people have given to the cluster, or else its setting."""
    parameter = node.core.metadata.parameters.get("", "", NAME)
    given = parameter.value if parameter is not None else None
    return given if isinstance(given, str) else node.status.status().cluster


class Extensions(Resource, path="extensions"):
    """Plugins of RabbitMQ's management page."""

    async def get(self, call: ApiRequest) -> list[Any]:  # noqa: ARG002  # the same for everybody
        """None."""
        return []


class FeatureFlags(Resource, path="feature-flags", sees=Tag.ADMINISTRATOR):
    """Features that RabbitMQ can turn on."""

    async def get(self, call: ApiRequest) -> Listing[Any]:  # noqa: ARG002  # the same for everybody
        """A list; all are on."""
        return Listing(
            [
                {
                    "name": name,
                    "desc": text,
                    "state": "enabled",
                    "stability": "required",
                    "doc_url": "",
                    "provided_by": "warren",
                }
                for name, text in FEATURES.items()
            ]
        )


class EnableFeature(Resource, path="feature-flags/{name}/enable", changes=Tag.ADMINISTRATOR):
    """One feature."""

    async def put(self, call: ApiRequest) -> None:
        """It is on already."""
        if call["name"] not in FEATURES:
            raise errors.bad_request("unsupported")


class Rebalance(Resource, path="rebalance/queues", changes=Tag.ADMINISTRATOR):
    """Which node leads which queue."""

    async def post(self, call: ApiRequest) -> None:
        """Nothing to do: the nodes share the leadership by themselves."""


class Shovels(Resource, path="shovels", sees=Tag.MONITORING):
    """Ways of messages between clusters."""

    async def get(self, call: ApiRequest) -> list[Any]:  # noqa: ARG002  # the same for everybody
        """None. Tools ask all the time, and would log a 404."""
        return []


class ShovelsOfVhost(Shovels, path="shovels/{vhost}", sees=Tag.MONITORING):
    """Those of a virtual host."""


class FederationLinks(Shovels, path="federation-links", sees=Tag.MONITORING):
    """Links between clusters."""


class FederationLinksOfVhost(Shovels, path="federation-links/{vhost}", sees=Tag.MONITORING):
    """Those of a virtual host."""


class StreamConnections(Shovels, path="stream/connections"):
    """Connections with the protocol of streams."""


class StreamConnectionsOfVhost(Shovels, path="stream/connections/{vhost}"):
    """Those to a virtual host."""


class StreamPublishers(Shovels, path="stream/publishers"):
    """Who publishes to streams."""


class StreamPublishersOfVhost(Shovels, path="stream/publishers/{vhost}"):
    """Those in a virtual host."""


class StreamConsumers(Shovels, path="stream/consumers"):
    """Who reads streams."""


class StreamConsumersOfVhost(Shovels, path="stream/consumers/{vhost}"):
    """Those in a virtual host."""


class DeprecatedFeatures(Shovels, path="deprecated-features", sees=Tag.ADMINISTRATOR):
    """Features that will go."""


class DeprecatedFeaturesInUse(Shovels, path="deprecated-features/used", sees=Tag.ADMINISTRATOR):
    """Those of them that somebody uses."""
