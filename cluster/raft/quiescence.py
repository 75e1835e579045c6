"""What Raft needs so that a group can do without ticks and heartbeats. The host decides when it does.

Safety depends on none of this: it moves only timers. No index, vote or read is confirmed here.
"""

from cluster.raft.core import Raft
from cluster.raft.progress import ProgressState
from cluster.raft.ready import Role


def is_settled(raft: Raft) -> bool:
    """Whether this member has stored and applied its whole log, and a heartbeat could set nothing else going."""
    log, lead = raft.log, raft.leadership
    last_index = log.last_index
    if not last_index == log.commit == log.applied == log.persisted or log.damaged:
        return False
    if raft.recovering or raft.configuration.outgoing or raft.has_ready():
        return False
    if lead is None:
        return raft.role is Role.FOLLOWER and raft.leader != 0
    for progress in lead.peers:
        is_level = progress.flow is ProgressState.REPLICATE and progress.match_index == last_index
        if not is_level or progress.recovering:
            return False
    return not (lead.transferee or lead.reads.count)


def skip_ticks(raft: Raft, ticks: int) -> None:
    """Count the ticks up to this one at once. A follower's election timeout has run meanwhile."""
    if raft.leadership is None:
        raft.election_elapsed += ticks - raft.ticks
    raft.ticks = ticks


def restart_quorum_check(raft: Raft) -> None:
    """A leader that wakes has had no answers to count. Its peers get one election timeout from now."""
    if raft.leadership is not None:
        raft.election_elapsed = 0
        for progress in raft.leadership.peers:
            progress.is_active = False
