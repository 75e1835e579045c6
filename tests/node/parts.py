"""Accessors for the inner parts of a node, so that only this module knows where the product keeps them.

They take any `NodeCore`: one of a `SimCluster`, of a `SingleNode`, or of a real process. `host_of` and `context_of`
lead to the parts that few tests need.
"""

from typing import Any, Protocol

from cluster.backup.manager import BackupManager
from cluster.membership.manager import MembershipManager
from cluster.membership.peer import Peer
from cluster.multiraft.directory import GroupDirectory
from cluster.multiraft.health_monitor import HealthMonitor
from cluster.multiraft.host import Host
from cluster.multiraft.replica_set import ReplicaSet
from cluster.multiraft.transients import Transients
from cluster.repair.snapshot_senders import SnapshotSenders
from cluster.replication.envelope import Health
from cluster.replication.group import Group, Handle
from cluster.roster import Roster
from node.control.exclusive_backlogs import ExclusiveBacklogs
from node.core import NodeCore
from node.session.context import SessionContext, SessionOptions
from node.session.delivery.consumer import Consumers
from node.session.flow_control.backpressure import BackPressure
from node.session.flow_control.budget import Budget
from node.session.flow_control.input_budget import InputBudget
from node.session.flow_control.memory_guard import MemoryGuard
from node.session.frontend import Frontend
from node.session.pending_requests import PendingRequests
from node.session.tracing.tracer import Tracer


class HasFrontend(Protocol):
    """A `NodeCore` or a `Loopback`."""

    frontend: Frontend


Sessions = HasFrontend | Frontend


def host_of(core: NodeCore) -> Host:
    return core.host


def backlogs_of(core: NodeCore) -> ExclusiveBacklogs:
    return core.loops.exclusive_backlogs


def groups_of(core: NodeCore) -> dict[int, Group]:
    """The node's replicas, by group."""
    return core.host.groups


def replica_at(core: NodeCore, group: int) -> Group:
    return core.host.groups[group]


def handles_of(core: NodeCore) -> dict[int, Handle]:
    """By group, the replica or the gateway that serves the node's sessions."""
    return core.host.handles


def known_leader(core: NodeCore, group: int) -> int:
    """The leader of a group as far as this node knows, or 0."""
    return core.host.handles[group].leader


def replica_set_of(core: NodeCore) -> ReplicaSet:
    return core.host.replicas


def directory_of(core: NodeCore) -> GroupDirectory:
    return core.host.directory


def transients_of(core: NodeCore) -> Transients:
    return core.host.transients


def roster_at(core: NodeCore) -> Roster:
    return core.host.roster


def peers_of(core: NodeCore) -> dict[int, Peer]:
    return core.host.peers


def membership_of(core: NodeCore) -> MembershipManager:
    return core.host.membership


def health_of(core: NodeCore) -> HealthMonitor:
    return core.host.health


def set_shortage(core: NodeCore, shortage: Health, *, is_low: bool) -> None:
    """Begin or end one shortage, and leave the others."""
    health = health_of(core)
    health.set_shortage(health.shortage | shortage if is_low else health.shortage & ~shortage)


def backups_of(core: NodeCore) -> BackupManager:
    return core.host.backups


def snapshot_senders_of(core: NodeCore) -> SnapshotSenders:
    return core.host.senders


def context_of(node: Sessions) -> SessionContext:
    return getattr(node, "frontend", node).context


def session_options_of(node: Sessions) -> SessionOptions:
    return context_of(node).options


def requests_of(node: Sessions) -> PendingRequests:
    return context_of(node).requests


def consumers_of(node: Sessions) -> Consumers:
    return context_of(node).consumers


def pressure_of(node: Sessions) -> BackPressure:
    return context_of(node).pressure


def memory_guard_of(node: Sessions) -> MemoryGuard:
    return context_of(node).memory


def input_budget_of(node: Sessions) -> InputBudget:
    return context_of(node).input_budget


def transaction_budget_of(node: Sessions) -> Budget[Any]:
    return context_of(node).transactions


def tracer_of(node: Sessions) -> Tracer:
    return context_of(node).tracer
