"""The table of the parts of the metadata. A new part adds its folder, and its lines here."""

from node.broker.metadata.audit.trail import AuditTrail
from node.broker.metadata.mqtt.handlers import MqttCommands
from node.broker.metadata.mqtt.state import Subscribers
from node.broker.metadata.state.accounts import Accounts
from node.broker.metadata.state.authors import Authors
from node.broker.metadata.state.colocation import Colocation
from node.broker.metadata.state.context import MetadataContext, MetadataPart
from node.broker.metadata.state.limits import ResourceLimits
from node.broker.metadata.state.links import Links
from node.broker.metadata.state.moves import Moves
from node.broker.metadata.state.parameters import Parameters
from node.broker.metadata.state.policies import Policies
from node.broker.metadata.state.standbys import Standbys
from node.broker.metadata.state.tombstones import Tombstones
from node.broker.metadata.state.topology import Topology
from node.broker.metadata.state.topology_commands import TopologyCommands
from node.broker.metadata.state.uid_gaps import UidGaps
from node.broker.metadata.state.vhosts import Vhosts


class MetadataParts:
    """Readers query the parts by these attributes. A part keeps its identity across a restore.

    The machine calls the parts in the order of `_parts`, which is therefore the order of their events.
    """

    def __init__(self) -> None:
        self._context = context = MetadataContext()
        self.vhosts = Vhosts(context)
        self.tombstones = Tombstones(context)
        self.topology = Topology(context, self.tombstones)
        self.accounts = Accounts(context)
        self.limits = ResourceLimits(context, self.accounts)
        self.subscribers = Subscribers(context, self.topology)
        self.colocation = Colocation(context, self.topology, is_bound=self.subscribers.is_session_queue)
        self.subscribers.on_put.append(self.colocation.update)
        self.policies = Policies(context, self.colocation)
        self.parameters = Parameters(context)
        self.authors = Authors(context, self.policies, self.parameters, self.accounts)
        self.links = Links(context, self.parameters, self.accounts)
        self.uid_gaps = UidGaps(context, self.vhosts, self.topology, self.accounts)
        self.moves = Moves(
            context, self.topology, self.colocation, is_bound=self.subscribers.is_session_queue
        )
        self.standbys = Standbys(context)
        self.audit = AuditTrail(context, self.topology, self.accounts)
        self._parts: tuple[MetadataPart, ...] = (
            self.vhosts,
            self.topology,
            self.tombstones,
            self.accounts,
            self.limits,
            self.policies,
            self.parameters,
            self.authors,
            self.links,
            self.uid_gaps,
            self.colocation,
            self.moves,
            self.subscribers,
            self.standbys,
            self.audit,
            TopologyCommands(context, self.topology, self.limits, self.moves),
            MqttCommands(context, self.topology, self.limits, self.subscribers),
        )

    def _adopt_parts(self, other: MetadataParts) -> None:
        other._context.succeed(self._context)
        self._context = other._context
        del other._context
        for part, twin in zip(self._parts, other._parts, strict=True):
            part.adopt(twin)
