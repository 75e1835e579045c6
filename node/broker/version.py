"""Behaviour versions, and the capabilities that the last release lacks; see docs/internals/versioning.md.

`apply` checks `self.version >= Behaviour.X` wherever behaviour has changed. All other code names a `Capability`, as in
a call of `NodeInterface.has_version`. The numbers are stored in logs, so they are never changed or reused.
"""

from enum import IntEnum

from cluster.replication import version


class Behaviour(IntEnum):
    """How each release changes the rules of `apply`, besides new commands and queue arguments. A group starts at 2."""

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
    queue that has rejected it. Several shards can give queues away for their load at once.
    Messages that wait for a busy client are recalled, and keep their turn of a rate.
    """
    RELEASE_1_4 = version.RELEASE_1_4
    """One client's trouble stops nobody else.

    A consumer timeout is a failure of the consumer's oldest delivery.
    A dead letter that is due again says that it has waited. Only `expired` and `maxlen` letters count for the bound.
    Waiting dead letters can be deleted, moved and redriven one by one.
    Waiting dead letters, and the stored session of a stalled client, can be evicted from a full disk.
    The processes of a node share the turn to evict.
    """


NEWEST = max(Behaviour)
"""The newest version that this program supports. A cluster commits it once all of its nodes support it."""


class Capability:
    """The version above the floor from which all nodes can do a thing. In an enum, all would be a single member."""

    SELECTED_LETTERS = Behaviour.RELEASE_1_4  # a selection covers the dead letters that wait
    LETTER_BACKLOGS = Behaviour.RELEASE_1_4  # failed letters have no bound, and unroutable ones can go
    SHARE_READERS = Behaviour.RELEASE_1_4  # nodes tell each other what the members of a share may read
    BACKLOG_EVICTION = Behaviour.RELEASE_1_4  # waiting dead letters and stalled sessions can be evicted
