"""Moves the clients off a node that is being drained, or is in maintenance."""

from itertools import islice

from cluster.multiraft.host import Host
from cluster.raft.membership import is_voter
from cluster.roster import LeaveReason
from node.session.control_loop import ControlLoop
from node.session.frontend import Frontend

DRAINED_CLOSE_REASON = "the node leaves its cluster; connect to another node"
MAINTENANCE_CLOSE_REASON = "the node is in maintenance; connect to another node"
CLOSES_PER_TICK_MAX = 50
"""Connections that one tick closes, so that the other nodes get a thousand logins a second at most."""


class ClientDrain(ControlLoop):
    """Close the clients once the node has no vote left, so a drain that waits or is cancelled disturbs none.

    In maintenance the node keeps its votes, and closes the clients at once.
    The node reports itself drained when the groups have applied the last acks of these clients.
    """

    def __init__(self, host: Host, frontend: Frontend) -> None:
        self._host, self._frontend = host, frontend

    def tick(self) -> bool:
        membership, health, frontend = self._host.membership, self._host.health, self._frontend
        if not (membership.is_leaving or health.is_in_maintenance or frontend.is_draining):
            return False
        reason = self._close_reason()
        frontend.is_draining = reason is not None
        if reason is None:
            health.set_drained(is_drained=False)
            return False
        clients = [session for session in frontend.sessions() if not session.is_internal]
        for session in islice((each for each in clients if not each.ended), CLOSES_PER_TICK_MAX):
            frontend.close(session.conn, reason)
        pipelines = [group.pipeline for group in self._host.handles.values()]
        is_idle = not clients and all(pipeline.applied == pipeline.submitted for pipeline in pipelines)
        health.set_drained(is_drained=is_idle and not membership.leaves_last)
        return True

    def _close_reason(self) -> str | None:
        """None if the clients may stay."""
        host = self._host
        member = host.membership.member
        if (member is None or member.departure is LeaveReason.DRAINED) and not any(
            is_voter(group.configuration, host.node) for group in host.handles.values()
        ):
            return DRAINED_CLOSE_REASON
        return MAINTENANCE_CLOSE_REASON if host.health.is_in_maintenance else None
