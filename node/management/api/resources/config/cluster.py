"""The cluster name, feature flags, and stubs for RabbitMQ features that tools poll."""

from typing import Any

from node.broker.metadata import changes
from node.broker.metadata.policies.parameter import CLUSTER_NAME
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
    "stream_queue": "Queues of type `stream`, over AMQP 0-9-1",
    "virtual_host_metadata": "Virtual hosts have a description and tags",
    "user_limits": "Configure connection and channel limits for a user",
}
"""The RabbitMQ feature flags that Warren reports as enabled."""


class ClusterNameBody(Model):
    name: str


class ClusterName(Resource, path="cluster-name", write_tag=Tag.ADMINISTRATOR):
    """The cluster's display name."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get it."""
        return {"name": display_name(request.node)}

    @takes(ClusterNameBody)
    async def put(self, request: ApiRequest) -> None:
        """Set it, also for AMQP clients. The setting `cluster_name`, by which nodes know their cluster, stays."""
        name = request.body(ClusterNameBody).name
        await request.change(
            f"cluster name: {name!r}",
            lambda request_id: changes.set_parameter(request_id, "", "", CLUSTER_NAME, name),
        )


def display_name(node: ManagedNode) -> str:
    """The name set through the API, or else the setting."""
    name = node.view.metadata.parameters.cluster_name()
    return node.status.status().cluster if name is None else name


class Extensions(Resource, path="extensions"):
    """Extensions of RabbitMQ's management UI."""

    async def get(self, request: ApiRequest) -> list[Any]:  # noqa: ARG002  # the same for every caller
        """Always an empty list."""
        return []


class FeatureFlags(Resource, path="feature-flags", read_tag=Tag.ADMINISTRATOR):
    """RabbitMQ feature flags."""

    async def get(self, request: ApiRequest) -> Listing[Any]:  # noqa: ARG002  # the same for every caller
        """List them; all are enabled."""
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


class EnableFeature(Resource, path="feature-flags/{name}/enable", write_tag=Tag.ADMINISTRATOR):
    """One feature flag."""

    async def put(self, request: ApiRequest) -> None:
        """Does nothing for a listed flag, which is always enabled; 400 for any other."""
        if request["name"] not in FEATURES:
            raise errors.bad_request("unsupported")


class Rebalance(Resource, path="rebalance/queues", write_tag=Tag.ADMINISTRATOR):
    """Queue leader placement."""

    async def post(self, request: ApiRequest) -> None:
        """Does nothing: leadership is balanced automatically."""


class DeprecatedFeatures(Resource, path="deprecated-features", read_tag=Tag.ADMINISTRATOR):
    """RabbitMQ's deprecated features."""

    async def get(self, request: ApiRequest) -> list[Any]:  # noqa: ARG002  # the same for every caller
        """Always an empty list, so that polling tools do not log a 404."""
        return []


class DeprecatedFeaturesInUse(DeprecatedFeatures, path="deprecated-features/used"):
    """RabbitMQ's deprecated features in use."""
