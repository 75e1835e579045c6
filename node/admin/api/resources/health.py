"""`/api/health/checks` and `/api/aliveness-test`: whether all is well, as 200 or 503, for monitoring."""

import datetime as dt
from typing import Any

from cluster.envelope import Health
from cluster.types import METADATA_GROUP
from node.admin.api import refusals
from node.admin.api.call import Call
from node.admin.api.resource import Failed, Resource
from node.wire.methods import BasicGet, BasicPublish, ConfirmSelect, QueueDeclare
from node.wire.properties import BasicProperties

WELL = {"status": "ok"}
ALIVENESS_QUEUE = "aliveness-test"
SHORTAGES = {"disk": Health.LOW_ON_DISK, "memory": Health.LOW_ON_MEMORY}
"""Alarms for which publishers wait."""
UNIT_DAYS = {"days": 1.0, "weeks": 7.0, "months": 365 / 12, "years": 365.0}


def _failed(reason: str, **details: Any) -> Failed:
    return Failed({"status": "failed", "reason": reason, **details})


class ClusterAlarms(Resource, path="health/checks/alarms"):
    """Whether publishers have to wait."""

    async def get(self, call: Call) -> dict[str, Any] | Failed:
        """Well if no node has an alarm that stops publishers."""
        core = call.node.core
        alarms = _own_alarms(call) + [
            {"node": core.names[node], "resource": name}
            for node, shortage in core.host.connectivity.shortages().items()
            for name, resource in SHORTAGES.items()
            if resource in shortage
        ]
        return _failed("There are alarms in effect in the cluster", alarms=alarms) if alarms else WELL


class LocalAlarms(Resource, path="health/checks/local-alarms"):
    """Whether publishers have to wait for this node."""

    async def get(self, call: Call) -> dict[str, Any] | Failed:
        """Well if this node has no alarm that stops publishers."""
        alarms = _own_alarms(call)
        return _failed("There are alarms in effect on the node", alarms=alarms) if alarms else WELL


def _own_alarms(call: Call) -> list[dict[str, str]]:
    status = call.node.status.status()
    return [{"node": status.node, "resource": each.name} for each in status.alarms if each.name in SHORTAGES]


class InService(Resource, path="health/checks/is-in-service"):
    """Whether this node serves clients."""

    async def get(self, call: Call) -> dict[str, Any] | Failed:
        """As `/health/ready`."""
        reason = call.node.status.unready_reason()
        return _failed(f"this node {reason}") if reason is not None else WELL


class ReadyToServe(InService, path="health/checks/ready-to-serve-clients"):
    """The same by the name of newer tools."""


class VirtualHosts(Resource, path="health/checks/virtual-hosts"):
    """Whether all virtual hosts run."""

    async def get(self, call: Call) -> dict[str, Any] | Failed:
        """They have no life of their own: they run if the metadata can change."""
        raft = call.node.core.host.groups[METADATA_GROUP].raft
        return WELL if raft.leader else _failed("No majority of the nodes answers")


class QuorumCritical(Resource, path="health/checks/node-is-quorum-critical"):
    """Whether this node may be stopped."""

    async def get(self, call: Call) -> dict[str, Any] | Failed:
        """Well if each group has a majority without this node. A node that is alone never has one."""
        core = call.node.core
        if not core.host.peers:
            return WELL
        groups = [
            int(gid)
            for gid, group in core.host.groups.items()
            if core.node_id in (voters := group.raft.configuration.voters)
            and not core.host.connectivity.has_quorum(voters, without=(core.node_id,))
        ]
        if not groups:
            return WELL
        return _failed("There are groups that would lose their majority without this node", groups=groups)


class MirrorSyncCritical(Resource, path="health/checks/node-is-mirror-sync-critical"):
    """Whether mirrors would be lost with this node."""

    async def get(self, call: Call) -> dict[str, Any]:  # noqa: ARG002  # there are no such mirrors
        """Always well: only quorums count."""
        return WELL


class PortListener(Resource, path="health/checks/port-listener/{port}"):
    """Whether this node listens on a port."""

    async def get(self, call: Call) -> dict[str, Any] | Failed:
        """Well if it does."""
        port = call["port"]
        if not (port.isascii() and port.isdigit() and len(port) < 6):
            raise refusals.bad_request("Invalid port")
        ports = [each.port for each in call.node.ports]
        if int(port) in ports:
            return WELL | {"port": int(port)}
        return _failed("No active listener", missing=int(port), ports=ports)


class ProtocolListener(Resource, path="health/checks/protocol-listener/{protocol}"):
    """Whether this node speaks a protocol with clients."""

    async def get(self, call: Call) -> dict[str, Any] | Failed:
        """Well if it does."""
        wanted = {"amqp091": "amqp", "amqp0.9.1": "amqp", "amqps": "amqp/ssl"}
        protocol = wanted.get(call["protocol"].lower(), call["protocol"].lower())
        protocols = sorted({each.protocol for each in call.node.ports})
        if protocol in protocols:
            return WELL | {"protocol": protocol}
        return _failed("No active listener", missing=call["protocol"], protocols=protocols)


class CertificateExpiration(Resource, path="health/checks/certificate-expiration/{within}/{unit}"):
    """Whether a certificate of this node expires soon."""

    async def get(self, call: Call) -> dict[str, Any] | Failed:
        """Well if all are valid for so many days, weeks, months or years."""
        within, days = call["within"], UNIT_DAYS.get(call["unit"])
        if days is None or not (within.isascii() and within.isdigit() and len(within) < 5):
            raise refusals.bad_request("Invalid expiration: write it as in certificate-expiration/1/months")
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

    async def get(self, call: Call) -> dict[str, Any] | Failed:
        """Publish a message to a queue of its own and take it out again."""
        async with call.amqp(call.vhost) as client:
            await client.ask(QueueDeclare(queue=ALIVENESS_QUEUE))
            await client.ask(ConfirmSelect())
            publish = BasicPublish(routing_key=ALIVENESS_QUEUE)
            client.publish(publish, BasicProperties(), b"test_message")
            await client.hear()
            told = await client.ask(BasicGet(queue=ALIVENESS_QUEUE, no_ack=True))
        # Another test of the same moment may have taken the message, and left its own to us.
        return WELL if told.header else _failed("the message did not come back")
