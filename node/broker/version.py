"""Behaviour versions, and the capabilities that each has brought; see docs/internals/versioning.md.

`apply` checks `self.version >= Behaviour.X` wherever behaviour has changed. All other code names a `Capability`, as in
a call of `NodeInterface.has_version`. The numbers are stored in logs, so they are never changed or reused.
"""

from enum import IntEnum

from cluster.replication import version


class Behaviour(IntEnum):
    """What each release changes in `apply`, besides its capabilities and queue arguments. A group starts at 2."""

    RELEASE_0_3 = 13
    """The next single active consumer waits for the unsent messages of the previous one."""
    RELEASE_0_4 = version.RELEASE_0_4
    """Queues move between shards. Checkpoints store runs in packed blocks, and save unreported overflows. Due retries
    wait while very many returned runs are ready. Headers are accepted as in RabbitMQ 4.2."""
    RELEASE_0_5 = version.RELEASE_0_5
    """Consumers share the runs of an enqueue command as one."""
    RELEASE_1_0 = version.RELEASE_1_0
    """A node that joins the subscribers again gets a new uid. The outbox of a queue outlives it, with a tombstone in
    the metadata. A history is replayed in the order of the first acks. A stream counts headers, takes dropped messages
    from its readers, and tells them the times of messages. The checkpoint of an ordered queue has the index of its
    parked messages. A read-ahead of 0 takes a consumer out of that rotation. Each run has the size of its bodies."""
    RELEASE_1_1 = version.RELEASE_1_1
    """A queue saves digests in place of its deduplication ids, and timers free them. An auto-delete queue waits for a
    link that has consumed from it, until the link is deleted. A stream takes any number of names, and an attach counts
    as a use of a stored offset. A commit suspends consumer timeouts. A queue delivers during the backfill of its keys.
    A consumer can attach with a closed window, and its node learns whether it is the single active one. A queue can
    hold back the messages of a lost node's consumers. A new message that need not wait is assigned beyond any budget.
    After a rollback, streams skip offsets, and stored sessions do not trust their packet ids. Messages that return
    from a dead node or after a consumer timeout are flagged as possible duplicates. `Overflowed` names its queues."""
    RELEASE_1_2 = version.RELEASE_1_2
    """Acks of a holder of basic.get do not count against its read-ahead. The slices of a replay say that they are.
    A stream's size limit rounds towards keeping. Streams that are created within a week of a rollback skip offsets.
    A queue notes which deduplication ids it had at its last dead letter, and forgets those in a recovery.
    The queues of a fanout share its deduplication ids, and take messages with new ids in bulk.
    An ordered queue with a backlog becomes fair by a backfill.
    A unique queue counts the duplicates of each source.
    The record of a new link says that it was created since this release."""
    RELEASE_1_3 = version.RELEASE_1_3
    """No default lets a confirmed message leave its queue unasked.

    A resend has the same id and content, ids last five minutes, and a unique id is free at its delivery. Dead letters
    wait for their target. A poison message lets others pass. Timers that wait for a client stand still in an outage.
    Sessions have no default cap and can be evicted, and a will replaces no newer retained message. The metadata notes
    the routes that their authors could not have made into a topic exchange. The reply to a single message names every
    queue that has rejected it.
    """


NEWEST = max(Behaviour)
"""The newest version that this program supports. A cluster commits it once all of its nodes support it."""


class Capability:
    """The version from which all nodes can do a thing. In an enum, those of one release would be a single member."""

    DEFINITIONS = Behaviour.RELEASE_0_3  # their import, with topic permissions and the metadata of vhosts
    PARAMETERS = Behaviour.RELEASE_0_3  # also limits, and the name of the cluster
    POLICIES = Behaviour.RELEASE_0_3  # also online changes of queue arguments
    QUEUE_OPERATIONS = Behaviour.RELEASE_0_3  # pausing a queue, and acting on single messages
    READ_AHEAD = Behaviour.RELEASE_0_3

    BCC_KEYS = Behaviour.RELEASE_0_4  # an enqueue command carries them
    EXPORTED_VALUES = Behaviour.RELEASE_0_4  # x-queue-type undefined and x-queue-version 1, from RabbitMQ
    NEW_PATTERNS = Behaviour.RELEASE_0_4  # permission patterns are accepted as in RabbitMQ 4.2
    PROCESSES = Behaviour.RELEASE_0_4  # the planner does not take the further processes of a node for nodes
    TOPICS = Behaviour.RELEASE_0_4  # stored sessions, retained messages, and the inbox of a transient group

    BINARY_KEYS = Behaviour.RELEASE_0_5  # a routing key need not be UTF-8
    HOLLOWING = Behaviour.RELEASE_0_5
    IF_CONSUMED = Behaviour.RELEASE_0_5  # a message can be meant only for queues that have a consumer
    LINKS = Behaviour.RELEASE_0_5
    MOSQUITTO_ACCOUNTS = Behaviour.RELEASE_0_5  # its password hashes, and lists of filters as permissions
    ORDERED_QUEUES = Behaviour.RELEASE_0_5
    REPLAY = Behaviour.RELEASE_0_5
    STREAMS = Behaviour.RELEASE_0_5
    SUCCESSION = Behaviour.RELEASE_0_5  # a client waits for its predecessor, and names a session that it ends
    TIME_COLUMNS = Behaviour.RELEASE_0_5  # the messages of one enqueue command can differ in their times

    AUDIT_TRAIL = Behaviour.RELEASE_1_0
    BOOKS = Behaviour.RELEASE_1_0  # a queue keeps them, and is told of dropped deliveries and dead letters
    DRAIN_POINTS = Behaviour.RELEASE_1_0  # a sync point can ask for the end of a drain
    GROUP_ID_KEYS = Behaviour.RELEASE_1_0  # x-order-by takes group-id
    LASTING_HISTORY = Behaviour.RELEASE_1_0  # it outlives its setting, and an operator can limit and drop it
    NO_ACK_WINDOWS = Behaviour.RELEASE_1_0  # consumers without acks can have small windows
    REQUEST_FLAGS = Behaviour.RELEASE_1_0  # a full queue takes messages whose node expects no refusal
    ROUTED_MARKS = Behaviour.RELEASE_1_0  # a stored session notes which numbered publishes are routed
    STREAM_NAMES = Behaviour.RELEASE_1_0  # named publishers, offsets that clients store, groups of consumers
    TRACING = Behaviour.RELEASE_1_0  # timelines and the firehose
    UNREAD_COUNTS = Behaviour.RELEASE_1_0  # nodes report them with the flows of queues

    ATOMIC_COMMITS = Behaviour.RELEASE_1_1  # a commit depends on its deliveries, and its acks on its messages
    AUDIT_SECTIONS = Behaviour.RELEASE_1_1  # each user has its own, and the trail knows who has made what
    AUTHORS = Behaviour.RELEASE_1_1  # a policy or a set that selects upstreams knows its author
    BRIDGE_OVERLAPS = Behaviour.RELEASE_1_1  # a bridge tells overlapping filters apart, and checkpoints more
    BULK_ACKS = Behaviour.RELEASE_1_1  # many consumers share one effect and one ack
    DATED_IDS = Behaviour.RELEASE_1_1  # the id by which the API names a message includes its time
    DISK_REPORTS = Behaviour.RELEASE_1_1
    DORMANT_ARGUMENTS = Behaviour.RELEASE_1_1  # the metadata knows which queues are older
    EXTERNAL_USERS = Behaviour.RELEASE_1_1  # a stored session knows whether its user is external
    FAIR_QUEUES = Behaviour.RELEASE_1_1  # also limits on deliveries, and queries of a key's backlog
    FIRST_SUBSCRIBE = Behaviour.RELEASE_1_1  # it also declares the queue of its stored session
    FORGETTING = Behaviour.RELEASE_1_1  # of deduplication ids, sequences of links, and the names in streams
    HASHED_IDS = Behaviour.RELEASE_1_1  # a queue stores the digest of a deduplication id, and not the id
    PBKDF2_HASHES = Behaviour.RELEASE_1_1
    PLANNED_MOVES = Behaviour.RELEASE_1_1  # a move has a plan, and copies its queue with all messages
    QUORUM_RULES = Behaviour.RELEASE_1_1  # the priorities and the returns of RabbitMQ's quorum queues
    RELAYED_COUNTS = Behaviour.RELEASE_1_1  # a leader relays the delivery counts of classic queues too
    ROUTING_BARRIERS = Behaviour.RELEASE_1_1  # nodes tell each other when their retained messages are routed
    SHRINKING = Behaviour.RELEASE_1_1  # no node counts the holes in its store as space that it owns
    STOPPED_CLOCKS = Behaviour.RELEASE_1_1  # the clock of a shard stands still while the cluster is retired
    TIMED_REQUEUES = Behaviour.RELEASE_1_1  # a requeue can name the time of the next delivery

    AUDIT_INTENTS = Behaviour.RELEASE_1_2  # a change of a shard is recorded even if its node ends first
    KEY_SAMPLES = Behaviour.RELEASE_1_2  # a replica answers the query for a sample of a backlog
    LAST_ATTEMPTS = Behaviour.RELEASE_1_2  # deliveries that become dead letters unless they are settled
    ROOM_FOR_COMMITS = Behaviour.RELEASE_1_2  # the messages of a commit depend on room for all of them
    SETTLE_ON_SEND = Behaviour.RELEASE_1_2  # such a delivery frees its unique id when it is assigned
    LOCAL_READERS = Behaviour.RELEASE_1_2  # acks move the cursor of a stream's reader that has no window
    EXPIRY_EXTENSIONS = Behaviour.RELEASE_1_2  # a longer time to live goes ahead of a paused backfill
    RATE_PERIODS = Behaviour.RELEASE_1_2  # a publish rate limit can have another period than a second
    PAUSED_WILLS = Behaviour.RELEASE_1_2  # later wills leave the outbox before one that waits for memory

    COMPLETE_SELECTIONS = Behaviour.RELEASE_1_3  # a search has a bound, and can go by the places in the log
    CONDITIONS = Behaviour.RELEASE_1_3  # a change of the metadata can depend on the ETag of an object
    CONFINED_ROUTES = Behaviour.RELEASE_1_3  # the metadata notes what a token or a server would not allow
    CONTENT_IDS = Behaviour.RELEASE_1_3  # an enqueue command has digests of messages in place of their ids

    LINK_NOTES = Behaviour.RELEASE_1_3  # a changed link takes over what waits for its former value
    IF_SHORT = Behaviour.RELEASE_1_3  # a message can be meant only for queues without a long backlog
    UNLIMITED_SESSIONS = Behaviour.RELEASE_1_3  # the queues of subscribers lose the limit that was a default
    DATED_RETAINED = Behaviour.RELEASE_1_3  # retained messages and wills have times, and the newer one stays
    SESSION_EVICTION = Behaviour.RELEASE_1_3  # a disconnected session can be ended to free disk space
    LOSSLESS_MOVES = Behaviour.RELEASE_1_3  # a target stores what fits, and the source takes back the rest
    LINKED_DEAD_LETTERS = Behaviour.RELEASE_1_3  # a dead letter stays one when a link brings it
    TOTAL_COUNTS = Behaviour.RELEASE_1_3  # a deletion counts delayed, unacked and outgoing messages too
    WAITING_DEAD_LETTERS = Behaviour.RELEASE_1_3  # those that cannot go are set aside, and others pass them
    ALL_REFUSALS = Behaviour.RELEASE_1_3  # the reply to a single message names each queue that is full
    MIGRATION_RELAYS = Behaviour.RELEASE_1_3  # a shovel can hand its messages to subscribers alone
    QUEUE_HOLDS = Behaviour.RELEASE_1_3  # a node tells the others which queues hold up their publishers

    # `cluster` lies below this module, so it dates and describes its own capabilities.
    BACKUPS = Behaviour(version.BACKUPS)
    GATEWAYS = Behaviour(version.GATEWAYS)
    INCARNATIONS = Behaviour(version.INCARNATIONS)
    LEASES = Behaviour(version.LEASES)
    ROSTERS = Behaviour(version.ROSTERS)
    STANDBYS = Behaviour(version.STANDBYS)
    USAGE_REPORTS = Behaviour(version.USAGE_REPORTS)
