"""Decides when the process of another node is dead, and ends its sessions and the commands on their way to it."""

from collections.abc import Mapping

from cluster.membership.failure_detector import FailureDetector
from cluster.membership.overload import Overload
from cluster.membership.peer import Peer
from cluster.replication.envelope import Health
from cluster.replication.group import Group
from cluster.replication.origin import ENDED_EPOCH_SEQ, EPOCH_SHIFT
from cluster.replication.transient_group import TransientProxy
from cluster.replication.turn import Turn
from cluster.roster import Roster
from cluster.types import METADATA_GROUP

REACHABLE_NODE_GRACE_PERIODS = 2
"""A node that others still reach gets so many grace periods. By then the lead has moved, or it has no clients."""
STALLED_REASON = "it is stalled"


class SessionExpiry:
    def __init__(
        self,
        groups: Mapping[int, Group],
        peers: Mapping[int, Peer],
        proxies: Mapping[int, TransientProxy],
        detector: FailureDetector,
        overload: Overload,
    ) -> None:
        self._overload = overload
        self._groups = groups
        self._peers = peers
        self._proxies = proxies
        self._detector = detector
        # (group, node) -> epoch, own term.
        self._proposed_expiries: dict[tuple[int, int], tuple[int, int]] = {}
        # (group, node) -> own term in which the sessions of a node that is still stalled were ended.
        self._stall_expiry_terms: dict[tuple[int, int], int] = {}
        # Group -> last term in which this node has led it, and since when.
        self._leading_since: dict[int, tuple[int, int]] = {}

    @property
    def _grace_ms(self) -> int:
        return self._detector.grace_ms + self._overload.extra_grace_ms

    def end_dead_origins(self, roster: Roster, now_ms: int, turn: Turn) -> None:
        """As a leader, propose to end the pipelines of dead processes."""
        reports = self._detector.reports_health
        self._stall_expiry_terms = {
            key: term for key, term in self._stall_expiry_terms.items() if reports(key[1], Health.STALLED)
        }
        for group in self._groups.values():
            if not group.leads:
                continue
            if self._leading_since.get(group.id, (0, 0))[0] != group.raft.term:
                self._leading_since[group.id] = (group.raft.term, now_ms)
            led_ms = now_ms - self._leading_since[group.id][1]
            for node, epoch in group.origins.alive():
                if node in self._peers:
                    reason = self._death_reason(node, epoch >> EPOCH_SHIFT, now_ms, led_ms)
                else:
                    reason = "it has left the cluster" if roster.has_removed(node) else ""
                # A stalled node may begin one epoch after the other, but has no clients in them.
                if not reason or (
                    reason == STALLED_REASON
                    and self._stall_expiry_terms.get((group.id, node)) == group.raft.term
                ):
                    continue
                proposal = (epoch, group.raft.term)
                if self._proposed_expiries.get((group.id, node)) != proposal and group.propose_origin_gone(
                    node, epoch
                ):
                    self._proposed_expiries[(group.id, node)] = proposal
                    if reason == STALLED_REASON:
                        self._stall_expiry_terms[group.id, node] = group.raft.term
                    turn.expired_sessions.append((group.id, node, reason))

    def keeps_sessions(self, node: int, now_ms: int) -> bool:
        """Whether a peer has sessions in the metadata, and this node knows no reason to end them."""
        epoch, seq = self._groups[METADATA_GROUP].origins.get(node)
        if node not in self._peers or seq == ENDED_EPOCH_SEQ:
            return False
        return not self._death_reason(node, epoch >> EPOCH_SHIFT, now_ms, led_ms=0)

    def give_up_proxies(self, now_ms: int, turn: Turn) -> None:
        """Give up the commands for transient groups that are out of reach: nobody will answer them.

        Unless their owner is certain to be dead, only the metadata says whether their queues have ended: this node may
        be the one that is cut off. If it is not, and no contact reaches the owner, that word is on its way. Then the
        commands wait for it, and no publisher is refused because of a subscriber that is about to end.
        """
        detector, metadata = self._detector, self._groups[METADATA_GROUP]
        for proxy in self._proxies.values():
            if not proxy.pipeline.pending or proxy.owner in detector.contacts:
                continue
            is_dead = proxy.owner in self._peers and self._peers[proxy.owner].is_dead
            if is_dead or metadata.origins.get(proxy.owner)[1] == ENDED_EPOCH_SEQ:
                turn.lost.append(proxy.id)
            elif not proxy.next_hop and detector.has_majority(metadata.configuration.voters):
                proxy.progress_ms = now_ms
                continue
            elif now_ms - proxy.progress_ms > REACHABLE_NODE_GRACE_PERIODS * self._grace_ms:
                turn.unreachable.append(proxy.id)
            else:
                continue
            proxy.pipeline.restart()

    def _death_reason(self, node: int, boot: int, now_ms: int, led_ms: int) -> str:
        """Why this node, which has led a group for `led_ms`, takes a peer's process for dead. Empty if it does not."""
        peer, grace_ms = self._peers[node], self._grace_ms
        if boot < peer.boot:
            return "it has restarted"
        if self._detector.reports_health(node, Health.STALLED):
            # It has closed its clients, but may be unable to say so: its pipeline waits for its own replica.
            return STALLED_REASON
        is_refusing = peer.ended and boot == peer.boot
        silent_ms = now_ms - peer.heard_ms
        if not is_refusing and silent_ms <= grace_ms:
            return "it hears no majority" if self._has_lost_majority(peer, now_ms, led_ms) else ""
        # A firewall between two nodes may refuse connections, too.
        if self._detector.find_relay_to(node):
            is_over = min(silent_ms, led_ms) > REACHABLE_NODE_GRACE_PERIODS * grace_ms
            return "it is silent, though others reach it" if is_over else ""
        return "its address refuses connections" if is_refusing else "it is silent"

    def _has_lost_majority(self, peer: Peer, now_ms: int, led_ms: int) -> bool:
        """Whether a peer that is heard has long had no contact with a majority, and so has closed its clients.

        That majority is this node and its contacts. Any other would overlap with it.
        """
        detector = self._detector
        is_over = min(now_ms - peer.alive_ms, led_ms) > REACHABLE_NODE_GRACE_PERIODS * self._grace_ms
        return is_over and detector.has_majority(self._groups[METADATA_GROUP].configuration.voters)
