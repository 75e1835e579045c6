"""The default times of a failover. Other constants derive from them, or assert their relation to them.

An operator may set others. That can cost clients their connections or requests, but loses no confirmed message.
"""

ELECTION_TIMEOUT_MS = 2_000
FAILOVER_MS_MAX = 2 * ELECTION_TIMEOUT_MS
"""Every voter has campaigned so long after its leader fell silent."""
SESSION_GRACE_MS = 5_000
"""A node that is silent for longer loses its sessions, and one that lacks a leader for longer closes its clients."""
SESSION_GRACE_MS_MIN = 2_000
RESEND_MS = 1_000
"""If the oldest batch of a command pipeline makes no progress for this long, the pipeline is sent again."""

assert FAILOVER_MS_MAX < SESSION_GRACE_MS, "the clients of the other nodes outlast an election"
