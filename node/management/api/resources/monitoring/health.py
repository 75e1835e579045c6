"""`/api/health/checks` and `/api/aliveness-test`: whether all is well, as 200 or 503, for monitoring."""

import asyncio
import datetime as dt
from itertools import chain
from typing import Any

from cluster.replication.envelope import Health
from cluster.types import METADATA_GROUP
from node.broker.metadata.accounts.permissions import read_pattern
from node.management.api import errors
from node.management.api.request import ApiRequest
from node.management.api.resource import Failed, Resource
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire.methods import BasicGet, BasicPublish, ConfirmSelect, QueueDeclare
from node.system.cooperative import filter_cooperatively

WELL = {"status": "ok"}
ALIVENESS_QUEUE = "aliveness-test"
NAMED_MAX = 1000
"""Queues that a failed check names."""
SHORTAGES = {"disk": Health.LOW_ON_DISK, "memory": Health.LOW_ON_MEMORY}
"""Alarms for which publishers wait."""
UNIT_DAYS = {"days": 1.0, "weeks": 7.0, "months": 365 / 12, "years": 365.0}


def _failed(reason: str, **details: Any) -> Failed:
    return Failed({"status": "failed", "reason": reason, **details})


class ClusterAlarms(Resource, path="health/checks/alarms"):
    """Whether publishers have to wait."""

    async def get(self, call: ApiRequest) -> dict[str, Any] | Failed:
        """Well if no node has an alarm that stops publishers."""
        core = call.node.core
        alarms = _own_alarms(call) + [
            {"node": core.names[node], "resource": name}
            for node, shortage in core.host.failure_detector.shortages().items()
            for name, resource in SHORTAGES.items()
            if resource in shortage
        ]
        return _failed("There are alarms in effect in the cluster", alarms=alarms) if alarms else WELL


class LocalAlarms(Resource, path="health/checks/local-alarms"):
    """Whether publishers have to wait for this node."""

    async def get(self, call: ApiRequest) -> dict[str, Any] | Failed:
        """Well if this node has no alarm that stops publishers."""
        alarms = _own_alarms(call)
        return _failed("There are alarms in effect on the node", alarms=alarms) if alarms else WELL


def _own_alarms(call: ApiRequest) -> list[dict[str, str]]:
    status = call.node.status.status()
    return [{"node": status.node, "resource": each.name} for each in status.alarms if each.name in SHORTAGES]


class InService(Resource, path="health/checks/is-in-service"):
    """Whether this node serves clients."""

    async def get(self, call: ApiRequest) -> dict[str, Any] | Failed:
        """As `/health/ready`."""
        reason = call.node.status.unready_reason()
        return _failed(f"this node {reason}") if reason is not None else WELL


class ReadyToServe(InService, path="health/checks/ready-to-serve-clients"):
    """The same by the name of newer tools."""


class VirtualHosts(Resource, path="health/checks/virtual-hosts"):
    """Whether all virtual hosts run."""

    async def get(self, call: ApiRequest) -> dict[str, Any] | Failed:
        """They have no life of their own: they run if the metadata can change."""
        raft = call.node.core.host.groups[METADATA_GROUP].raft
        return WELL if raft.leader else _failed("No majority of the nodes answers")


class MetadataStore(Resource, path="health/checks/metadata-store/initialized"):
    """Whether this node has the metadata."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:  # noqa: ARG002  # the same for everybody
        """Always well: until it has them, all of the API answers 503."""
        return WELL


class MetadataStoreWithData(MetadataStore, path="health/checks/metadata-store/initialized/with-data"):
    """The same: the login has found its user there."""


class ConnectionLimit(Resource, path="health/checks/below-node-connection-limit"):
    """Whether this node takes more clients."""

    async def get(self, call: ApiRequest) -> dict[str, Any] | Failed:
        """Well if it has fewer than it may."""
        row = call.node.stats.local.describe()
        count, limit = row["sockets_used"], row["sockets_total"]
        return (
            WELL
            if count < limit
            else _failed("node connection limit is reached", connections=count, limit=limit)
        )


class Leaderless(Resource, path="health/checks/quorum-queues-without-elected-leaders/all-vhosts"):
    """Whether all replicated queues that the caller may see have a leader."""

    async def get(self, call: ApiRequest) -> dict[str, Any] | Failed:
        """Well if this node knows a leader of each."""
        core = call.node.core
        vhosts = [call.vhost] if "vhost" in call.path else call.open_vhosts()
        pattern = await asyncio.to_thread(read_pattern, call.path.get("pattern", ""))
        groups = {gid for gid in core.shards if not core.host.groups[gid].raft.leader}
        records = (
            chain.from_iterable([core.metadata.topology.queues(vhost) for vhost in vhosts]) if groups else ()
        )
        queues = await filter_cooperatively(
            lambda record: record.group in groups and pattern.matches(record.name), records
        )
        if not queues:
            return WELL
        named = [{"name": record.name, "virtual_host": record.vhost} for record in queues[:NAMED_MAX]]
        return _failed("Detected quorum queues without an elected leader", queues=named, count=len(queues))


class LeaderlessByPattern(
    Leaderless, path="health/checks/quorum-queues-without-elected-leaders/all-vhosts/pattern/{pattern}"
):
    """Those whose names match."""


class LeaderlessInVhost(Leaderless, path="health/checks/quorum-queues-without-elected-leaders/vhost/{vhost}"):
    """Those of a virtual host."""


class LeaderlessInVhostByPattern(
    Leaderless, path="health/checks/quorum-queues-without-elected-leaders/vhost/{vhost}/pattern/{pattern}"
):
    """Those of a virtual host whose names match."""


class QuorumCritical(Resource, path="health/checks/node-is-quorum-critical"):
    """Whether this node may be stopped."""

    async def get(self, call: ApiRequest) -> dict[str, Any] | Failed:
        """Well if each group has a majority without this node. A node that is alone never has one."""
        core = call.node.core
        if not core.host.peers:
            return WELL
        groups = [
            int(gid)
            for gid, group in core.host.groups.items()
            if core.node_id in (voters := group.raft.configuration.voters)
            and not core.host.failure_detector.has_quorum(voters, without=(core.node_id,))
        ]
        if not groups:
            return WELL
        return _failed("There are groups that would lose their majority without this node", groups=groups)


class MirrorSyncCritical(Resource, path="health/checks/node-is-mirror-sync-critical"):
    """Whether mirrors would be lost with this node."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:  # noqa: ARG002  # there are no such mirrors
        """Always well: only quorums count."""
        return WELL


class PortListener(Resource, path="health/checks/port-listener/{port}"):
    """Whether this node listens on a port."""

    async def get(self, call: ApiRequest) -> dict[str, Any] | Failed:
        """Well if it does."""
        port = call["port"]
        if not (port.isascii() and port.isdigit() and len(port) < 6):
            raise errors.bad_request("Invalid port")
        ports = [each.port for each in call.node.ports]
        if int(port) in ports:
            return WELL | {"port": int(port)}
        return _failed("No active listener", missing=int(port), ports=ports)


class ProtocolListener(Resource, path="health/checks/protocol-listener/{protocol}"):
    """Whether this node speaks a protocol with clients."""

    async def get(self, call: ApiRequest) -> dict[str, Any] | Failed:
        """Well if it does. Several protocols are separated by commas."""
        wanted = {"amqp091": "amqp", "amqp0.9.1": "amqp", "amqps": "amqp/ssl"}
        asked = [wanted.get(name, name) for name in call["protocol"].lower().split(",")]
        protocols = sorted({each.protocol for each in call.node.ports})
        missing = [name for name in asked if name not in protocols]
        if not missing:
            return WELL | {"protocol": ",".join(asked), "protocols": protocols}
        # For one protocol it is a text, as in RabbitMQ 3.
        shown = call["protocol"] if len(asked) == 1 else missing
        return _failed("No active listener", missing=shown, protocols=protocols)


class CertificateExpiration(Resource, path="health/checks/certificate-expiration/{within}/{unit}"):
    """Whether a certificate of this node expires soon."""

    async def get(self, call: ApiRequest) -> dict[str, Any] | Failed:
        """Well if all are valid for so many days, weeks, months or years."""
        within, days = call["within"], UNIT_DAYS.get(call["unit"])
        if days is None or not (within.isascii() and within.isdigit() and len(within) < 5):
            raise errors.bad_request("Invalid expiration: write it as in certificate-expiration/1/months")
        limit = dt.datetime.now(dt.UTC) + int(within) * dt.timedelta(days=days)
        node = call.node.status.status().node
        expired = [
            {"node": node, "certfile": str(file), "certfile_expires_on": f"{end:%Y-%m-%d %H:%M:%S}"}
            for file, end in call.node.expiries()
            if end <= limit
        ]
        return _failed("Certificates expiring", expired=expired) if expired else WELL


class AlivenessTest(Resource, path="aliveness-test/{vhost}"):
    """Whether messages go in and out."""

    async def get(self, call: ApiRequest) -> dict[str, Any] | Failed:
        """Publish a message to a queue of its own and take it out again."""
        async with call.amqp(call.vhost) as client:
            await client.request(QueueDeclare(queue=ALIVENESS_QUEUE))
            await client.request(ConfirmSelect())
            publish = BasicPublish(routing_key=ALIVENESS_QUEUE)
            client.publish(publish, BasicProperties(), b"test_message")
            await client.receive()
            told = await client.request(BasicGet(queue=ALIVENESS_QUEUE, no_ack=True))
        # Another test of the same moment may have taken the message, and left its own to us.
        return WELL if told.header else _failed("the message did not come back")
