"""`/api/health/checks` and `/api/aliveness-test`: RabbitMQ's health checks, which return 200 or 503."""

import asyncio
import datetime as dt
from itertools import chain
from typing import Any

from cluster.replication.envelope import Health
from cluster.roster import node_name_of
from cluster.types import METADATA_GROUP
from node.broker.metadata.accounts.permissions import automaton_of
from node.management.api import errors
from node.management.api.parsing.models import is_number
from node.management.api.request import ApiRequest
from node.management.api.resource import HealthCheckFailed, Resource
from node.message.properties import BasicProperties
from node.session.topology import declare
from node.system.cooperative import filter_cooperatively

PASSED = {"status": "ok"}
ALIVENESS_QUEUE = "aliveness-test"
LISTED_QUEUES_MAX = 1000
"""Queues that a failed check names."""
RESOURCE_ALARMS = {"disk": Health.LOW_ON_DISK, "memory": Health.LOW_ON_MEMORY}
"""The resource alarms, which block publishers."""
UNIT_DAYS = {"days": 1.0, "weeks": 7.0, "months": 365 / 12, "years": 365.0}


def _failed(reason: str, **details: Any) -> HealthCheckFailed:
    return HealthCheckFailed({"status": "failed", "reason": reason, **details})


class ClusterAlarms(Resource, path="health/checks/alarms"):
    """Cluster-wide resource alarms."""

    async def get(self, request: ApiRequest) -> dict[str, Any] | HealthCheckFailed:
        """Passes if no node has a disk or memory alarm."""
        alarms = _alarms(request)
        return _failed("There are alarms in effect in the cluster", alarms=alarms) if alarms else PASSED


class LocalAlarms(Resource, path="health/checks/local-alarms"):
    """This node's resource alarms."""

    async def get(self, request: ApiRequest) -> dict[str, Any] | HealthCheckFailed:
        """Passes if it has no disk or memory alarm."""
        own = request.node.status.status().node
        alarms = [alarm for alarm in _alarms(request) if alarm["node"] == own]
        return _failed("There are alarms in effect on the node", alarms=alarms) if alarms else PASSED


def _alarms(request: ApiRequest) -> list[dict[str, str]]:
    view, status = request.view, request.node.status.status()
    alarms = [(status.node, each.name) for each in status.alarms if each.name in RESOURCE_ALARMS] + [
        (node_name_of(view.names[node]), name)
        for node, shortage in view.health.peer_shortages().items()
        for name, resource in RESOURCE_ALARMS.items()
        if resource in shortage
    ]
    return [{"node": node, "resource": name} for node, name in dict.fromkeys(alarms)]


class InService(Resource, path="health/checks/is-in-service"):
    """Readiness of this node."""

    async def get(self, request: ApiRequest) -> dict[str, Any] | HealthCheckFailed:
        """Passes if `/health/ready` does."""
        reason = request.node.status.unready_reason()
        return _failed(f"this node {reason}") if reason is not None else PASSED


class ReadyToServe(InService, path="health/checks/ready-to-serve-clients"):
    """Readiness of this node, under the name that newer tools use."""


class VirtualHosts(Resource, path="health/checks/virtual-hosts"):
    """Availability of the virtual hosts."""

    async def get(self, request: ApiRequest) -> dict[str, Any] | HealthCheckFailed:
        """Passes if the metadata group has a leader."""
        leader = request.view.cluster.groups[METADATA_GROUP].leader
        return PASSED if leader else _failed("No majority of the nodes answers")


class MetadataStore(Resource, path="health/checks/metadata-store/initialized"):
    """Initialization of the metadata store."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:  # noqa: ARG002  # the same for every caller
        """Always passes: until the node has the metadata, the whole API returns 503."""
        return PASSED


class MetadataStoreWithData(MetadataStore, path="health/checks/metadata-store/initialized/with-data"):
    """Initialization of the metadata store, with data."""


class ConnectionLimit(Resource, path="health/checks/below-node-connection-limit"):
    """This node's connection limit."""

    async def get(self, request: ApiRequest) -> dict[str, Any] | HealthCheckFailed:
        """Passes if the node is below it."""
        row = request.node.stats.local.describe()
        count, limit = row["sockets_used"], row["sockets_total"]
        if count < limit:
            return PASSED
        return _failed("node connection limit is reached", connections=count, limit=limit)


class Leaderless(Resource, path="health/checks/quorum-queues-without-elected-leaders/all-vhosts"):
    """Leaders of all replicated queues that the caller may see."""

    async def get(self, request: ApiRequest) -> dict[str, Any] | HealthCheckFailed:
        """Passes if this node knows a leader for each."""
        view = request.view
        vhosts = request.selected_vhosts()
        pattern = await asyncio.to_thread(automaton_of, request.path.get("pattern", ""))
        groups = {gid for gid in view.cluster.groups if not view.cluster.leader_of(gid)} - {METADATA_GROUP}
        records = (
            chain.from_iterable([view.metadata.topology.queues(vhost) for vhost in vhosts]) if groups else ()
        )
        queues = await filter_cooperatively(
            lambda record: record.group in groups and pattern.matches(record.name), records
        )
        if not queues:
            return PASSED
        named = [{"name": record.name, "virtual_host": record.vhost} for record in queues[:LISTED_QUEUES_MAX]]
        return _failed("Detected quorum queues without an elected leader", queues=named, count=len(queues))


class LeaderlessByPattern(
    Leaderless, path="health/checks/quorum-queues-without-elected-leaders/all-vhosts/pattern/{pattern}"
):
    """Leaders of the replicated queues whose names match."""


class LeaderlessInVhost(Leaderless, path="health/checks/quorum-queues-without-elected-leaders/vhost/{vhost}"):
    """Leaders of the replicated queues of a virtual host."""


class LeaderlessInVhostByPattern(
    Leaderless, path="health/checks/quorum-queues-without-elected-leaders/vhost/{vhost}/pattern/{pattern}"
):
    """Leaders of the replicated queues of a virtual host whose names match."""


class QuorumCritical(Resource, path="health/checks/node-is-quorum-critical"):
    """Whether this node can be stopped."""

    async def get(self, request: ApiRequest) -> dict[str, Any] | HealthCheckFailed:
        """Passes if every group keeps its quorum without this node, and on a single-node cluster."""
        if not (groups := request.view.health.quorum_critical_groups()):
            return PASSED
        return _failed("There are groups that would lose their majority without this node", groups=groups)


class MirrorSyncCritical(Resource, path="health/checks/node-is-mirror-sync-critical"):
    """Classic queue mirrors."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:  # noqa: ARG002  # there are no such mirrors
        """Always passes: Warren has none."""
        return PASSED


class PortListener(Resource, path="health/checks/port-listener/{port}"):
    """A listener, by port."""

    async def get(self, request: ApiRequest) -> dict[str, Any] | HealthCheckFailed:
        """Passes if this node listens on the port."""
        port = request["port"]
        if not is_number(port, 5):
            raise errors.bad_request("Invalid port")
        ports = [each.port for each in request.node.ports]
        if int(port) in ports:
            return PASSED | {"port": int(port)}
        return _failed("No active listener", missing=int(port), ports=ports)


_LISTENER_ALIASES = dict.fromkeys(("amqp091", "amqp0.9.1", "amqp10", "amqp1.0"), "amqp") | {
    "amqps": "amqp/ssl",
    "stomps": "stomp/ssl",
    "streams": "stream/ssl",
    "web-stomp": "http/web-stomp",
    "web-stomp/ssl": "https/web-stomp",
}


class ProtocolListener(Resource, path="health/checks/protocol-listener/{protocol}"):
    """Listeners, by protocol."""

    async def get(self, request: ApiRequest) -> dict[str, Any] | HealthCheckFailed:
        """Passes if this node listens for each of the comma-separated protocols."""
        requested = [_LISTENER_ALIASES.get(name, name) for name in request["protocol"].lower().split(",")]
        protocols = sorted({each.protocol for each in request.node.ports})
        missing = [name for name in requested if name not in protocols]
        if not missing:
            return PASSED | {"protocol": ",".join(requested), "protocols": protocols}
        # For one protocol it is a text, as in RabbitMQ 3.
        shown = request["protocol"] if len(requested) == 1 else missing
        return _failed("No active listener", missing=shown, protocols=protocols)


class CertificateExpiration(Resource, path="health/checks/certificate-expiration/{within}/{unit}"):
    """Expiry of this node's certificates."""

    async def get(self, request: ApiRequest) -> dict[str, Any] | HealthCheckFailed:
        """Passes if none expires within the given number of days, weeks, months or years."""
        within, days = request["within"], UNIT_DAYS.get(request["unit"])
        if days is None or not is_number(within, 4):
            raise errors.bad_request("Invalid expiration: write it as in certificate-expiration/1/months")
        limit = dt.datetime.now(dt.UTC) + int(within) * dt.timedelta(days=days)
        node = request.node.status.status().node
        expired = [
            {"node": node, "certfile": str(file), "certfile_expires_on": f"{end:%Y-%m-%d %H:%M:%S}"}
            for file, end in request.node.expiries()
            if end <= limit
        ]
        return _failed("Certificates expiring", expired=expired) if expired else PASSED


class AlivenessTest(Resource, path="aliveness-test/{vhost}"):
    """A round trip through a virtual host."""

    async def get(self, request: ApiRequest) -> dict[str, Any] | HealthCheckFailed:
        """Publish a message to the queue `aliveness-test`, and get it back."""
        async with request.client() as client:
            flags = {"durable": False, "exclusive": False, "auto_delete": False}
            await client.run(declare.declare_queue, "queue", ALIVENESS_QUEUE, {}, **flags)
            await client.publish("", ALIVENESS_QUEUE, BasicProperties(), b"test_message")
            fetched = await client.get(ALIVENESS_QUEUE, no_ack=True)
        # Another test of the same moment may have taken the message, and left its own to us.
        return PASSED if fetched else _failed("the message did not come back")
