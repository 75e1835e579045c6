"""What the links of a federated exchange and of a federated queue have in common."""

from dataclasses import dataclass
from typing import Final

from node.broker.exchanges.federation_upstream import PURPOSE_ARGUMENT, Site
from node.links.amqp.client import AmqpClient
from node.links.federation.upstreams import Upstream
from node.links.spec import LinkStart
from node.message.field_types import Table

INTERNAL_ARGUMENTS: Final[Table] = {PURPOSE_ARGUMENT: "federation"}


@dataclass(slots=True, frozen=True)
class FederatedResource:
    """The exchange or queue `name` here, which pulls from `upstream_name` there. `key`: see `LinkContext`."""

    vhost: str
    name: str
    upstream: Upstream
    upstream_name: str
    consumer_tag: str
    key: int

    def own_site(self, start: LinkStart) -> Site:
        return Site(start.context.cluster_name, start.node.cluster_id, self.vhost)

    def announced_site(self, start: LinkStart) -> Site:
        """Under an alias, RabbitMQ also sends back this site's own messages, which the link then drops."""
        own = self.own_site(start)
        is_named = bool(start.node.metadata.parameters.cluster_name())
        return own if is_named or self.upstream.hops_max == 1 else own.aliased()

    def upstream_site(self, client: AmqpClient, own: Site) -> Site:
        """Raises ValueError if the link would pull from itself."""
        cluster_name, cluster_id = [str(client.server.get(key, "")) for key in ("cluster_name", "cluster_id")]
        vhost = client.uri.vhost or self.vhost
        is_here = client.uri.is_local or (cluster_id and cluster_id == own.cluster_id)
        if is_here and (vhost, self.upstream_name) == (self.vhost, self.name):
            raise ValueError(
                f"'{self.name}' is its own upstream: name another broker or vhost, or narrow the policy"
            )
        return own._replace(vhost=vhost) if is_here else Site(cluster_name, cluster_id, vhost)
