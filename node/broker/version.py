"""Behaviour versions of the queue and metadata machines. docs/internals/versioning.md says when and how to add one.

`apply` checks `self.version >= Behaviour.X` wherever behaviour has changed. The sender of a new command checks
`NodeInterface.has_version` first. The numbers are stored in logs, so they are never changed or reused.
"""

from enum import IntEnum

from cluster.replication import version


class Behaviour(IntEnum):
    """What each release adds. A group starts at 2, the behaviour of Warren 0.1."""

    RELEASE_0_3 = 13
    """Read-ahead, online changes of queue arguments, policies, parameters, limits, topic permissions, message
    operations, paused queues and x-rtopic. A redeclaration may name another x-queue-type. The next single active
    consumer waits for the unsent messages of the previous one."""
    RELEASE_0_4 = version.RELEASE_0_4
    """Nodes join and leave, and use a shard without a replica through its leader. Queues move between shards.
    Checkpoints store runs in packed blocks, and save unreported overflows. Due retries wait while very many returned
    runs are ready. Arguments, headers and permission patterns are accepted as in RabbitMQ 4.2. Shards and the metadata
    keep the state of a second protocol, and transient groups have an inbox."""
    RELEASE_0_5 = version.RELEASE_0_5
    """A connection ends another user's stored session only if it names that session. A consumer can wait for the
    node of its predecessor, and a connection for the owner of its stored session. The times of messages can be
    columns of an enqueue command, and consumers share its runs as one."""
    RELEASE_1_0 = version.RELEASE_1_0
    """A change of the metadata is answered when no node can act on the older state, and a node that joins the
    subscribers again gets a new uid. The outbox of a queue outlives it, with a tombstone in the metadata. The history
    of a queue outlives its setting, has a limit of bytes, and is replayed in the order of the first acks. A stream
    counts headers, takes dropped messages from its readers, and notes the incarnations of its log. Consumers without
    acks can have small windows, a sync point can ask for the end of a drain, and x-order-by takes group-id. A full
    queue takes messages whose node did not know that it refuses. The checkpoint of an ordered queue has the index of
    its parked messages. A read-ahead of 0 takes a consumer out of the rotation for read-ahead. A queue keeps
    books, each run has the size of its bodies, and the leader reports the dead letters that it gave up. Messages can
    be marked for a timeline, a vhost can have the firehose on, and changes of the metadata leave audit records.
    The metadata has the standbys, a retirement and a predecessor, and notes who has gained the tag standby.
    A stream has the last ids of named publishers, offsets that clients store, readers that get the times of their
    messages, and groups of single active consumers. A consumer can drop deliveries as expired or forbidden."""
    RELEASE_1_1 = version.RELEASE_1_1
    """A queue saves digests in place of its deduplication ids. An operator can make queues forget these ids and
    the sequences of links, and streams their stored offsets and the names of their publishers.
    With x-dedup-window or x-dedup-max, deduplication ids have times and limits, and timers free them.
    An auto-delete queue waits for a link that has consumed from it, until the link is deleted.
    With x-message-deduplication, a queue drops a message while another with its id is there.
    A stream can have an initial offset, and a redeclaration may give its age in another unit.
    A stream takes any number of names, and an attach counts as a use of a stored offset.
    The commands of a commit depend on its deliveries, and its acks on its messages. It suspends consumer timeouts.
    A queue can limit deliveries and serve its keys fairly, and goes on delivering while their backfill runs.
    A consumer can attach with a closed window, and its node learns whether it is the single active one.
    A queue can have the priorities of quorum queues, and hold back the messages of a lost node's consumers.
    With x-unlimited-returns a nack is no failure. A requeue can name the time of the next delivery.
    Many consumers share one effect and one ack, and a new message that need not wait is assigned beyond any budget.
    The clock of a shard stands still while the cluster is retired.
    A stored session knows whether its user is external, and a policy or a set that selects upstreams knows its author.
    Nodes tell a new subscriber's node when their retained messages are routed.
    Each user has its own sections of the audit trail, which knows who has made each queue, exchange and binding.
    After a rollback, streams skip offsets, and stored sessions do not trust their packet ids.
    A move has a plan, and copies its queue with all messages. Those that no node claims afterwards are requeued.
    A queue counts its seals, copies know their provenance, and traced messages are handed to the target.
    Its source keeps the queue until the move is settled, and a twin that a recovery has left is dropped.
    A target that has lost the import refuses the queue's messages. One that no replica can read moves as a placeholder.
    The metadata remembers which queues an operator has placed, and lets one shard at a time balance.
    The metadata knows which queues are older, and their declared limits, fairness and deduplication stay dormant.
    Queues with the same x-colocate are declared in one shard, and are planned, begun and sealed together.
    Messages that return from a dead node or after a consumer timeout are flagged as possible duplicates.

    The reply `Overflowed` names the queues that have rejected messages."""
    RELEASE_1_2 = version.RELEASE_1_2
    """With x-unique-until, a message frees its unique id when it is assigned, and takes it again if it returns unsent.
    So does one for a consumer or a get that may settle on sending. A unique queue counts the duplicates of each source.
    Acks of a holder of basic.get do not count against its read-ahead. The slices of a replay say that they are.
    The messages of a commit depend on room for all of them.
    A stream's size limit rounds towards keeping. Streams that are created within a week of a rollback skip offsets.
    A queue notes which deduplication ids it had at its last dead letter, and forgets those in a recovery.
    A consumer's deliveries can be last attempts, which become dead letters unless it settles them.
    The metadata keeps a node's intent to change a shard, which becomes an audit record if that node ends first.
    The record of a new link says that it was created since this release."""


NEWEST = max(Behaviour)
"""The newest version that this program supports. A cluster commits it once all of its nodes support it."""
