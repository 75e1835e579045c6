"""Behaviour versions of the queue and metadata machines. docs/internals/versioning.md says when and how to add one.

`apply` checks `self.version >= Behaviour.X` wherever behaviour has changed. The sender of a new command checks
`NodeInterface.has_version` first. The numbers are stored in logs, so they are never changed or reused.
"""

from enum import IntEnum

from cluster.replication import version


class Behaviour(IntEnum):
    """What each version adds. A group starts at 2, the behaviour of Warren 0.1. No release has used 3 to 12."""

    RELEASE_0_3 = 13
    """Read-ahead, online changes of queue arguments, policies, parameters, limits, topic permissions, message
    operations, paused queues and x-rtopic. A redeclaration may name another x-queue-type. The next single active
    consumer waits for the unsent messages of the previous one."""
    BLOCKS = 14
    """Checkpoints store runs in packed blocks. Due retries wait while very many returned runs are ready."""
    RABBITMQ_4 = 15
    """Arguments, headers and permission patterns are accepted as in RabbitMQ 4.2."""
    ROSTER = version.ROSTER
    """Nodes join and leave."""
    RELAY = version.RELAY
    """Nodes without a replica use a shard through its leader. Shards answer probes, and save unreported overflows.
    Queues move between shards."""
    MQTT = 18
    """Shards keep MQTT sessions, wills and retained messages, and the metadata their subscriptions. Transient groups
    have an inbox and carry announcements."""
    RELEASE_0_5 = 19
    """A connection ends another user's MQTT session only if it names that session. A consumer can wait for the
    node of its predecessor."""


NEWEST = max(Behaviour)
"""The newest version that this program supports. A cluster commits it once all of its nodes support it."""
