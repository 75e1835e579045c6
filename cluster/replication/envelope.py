"""An envelope: everything that one node says to another in one turn, for all groups.

A link may lose, delay, double or reorder envelopes. The code relies on one thing only: what arrives was sent. `boot`
tells the processes of a node apart: a node ignores envelopes for an earlier process of its own.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import IntFlag
from typing import Any, NamedTuple

from cluster.raft.rpc import RaftMessage
from cluster.replication.checksums import ChecksumReport
from cluster.types import Entry, SnapshotMeta


class PeerProtocolError(ValueError):
    """A peer sent what no correct peer sends. The part of the envelope before that was taken, the rest was not."""


class Batch(NamedTuple):
    """A batch of a command pipeline on its way to the group's leader. `data` becomes the data of an entry (origin.py).

    A batch for a transient group may travel through a third node (transient_group.py). `pending_from` is the oldest
    batch of such a pipeline whose `Expect` the origin still lacks; 0: its release does not say, and takes no replies.
    The leader may defer a background batch until its next tick.
    """

    group: int
    data: bytes
    pending_from: int = 0
    is_background: bool = False


class Expect(NamedTuple):
    """The leader of `group` in `term` is ready, and wants the receiver's pipeline from (epoch, seq) on.

    For a transient group its owner says this, in term 0. The owner has then carried out all batches before `seq`.

    Args:
        replies: of a transient group: (seq, what its machine has replied to this batch), ascending.
        origin: whose pipeline is meant, if the message travels through a third node; else 0.
    """

    group: int
    term: int
    epoch: int
    seq: int
    replies: tuple[tuple[int, bytes], ...] = ()
    origin: int = 0


class SnapshotOffer(NamedTuple):
    """A leader offers the snapshot at `meta` to a member whose log ends before the leader's begins.

    `transfer` numbers the transfers of the sender's process. A transfer that is begun again may offer the same state.
    """

    group: int
    term: int
    meta: SnapshotMeta
    transfer: int


class SnapshotAccept(NamedTuple):
    """The member wants the offered state. It needs no entry up to `applied`. Repeated, this is a keepalive."""

    group: int
    term: int
    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    applied: int


class SnapshotPart(NamedTuple):
    """Part `number` (from 0) of the state at `index`: first stored entries, then rows. `last` ends the state."""

    group: int
    term: int
    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    number: int
    entries: tuple[Entry, ...]
    rows: tuple[tuple[bytes, bytes], ...]
    last: bool
    transfer: int


class SnapshotPartReply(NamedTuple):
    """The member has part `number`. `ok` False: it wants no more parts of this snapshot."""

    group: int
    term: int
    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    number: int
    ok: bool
    transfer: int


class RepairRequest(NamedTuple):
    """The sender's row of a committed entry is damaged, and it requests the entry."""

    group: int
    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used


class RepairReply(NamedTuple):
    """The entry that the receiver wanted. `entries` is empty if the sender has no undamaged copy either.

    If the sender has not applied the entry, it may be another one with the same index, which was never committed.
    If it has applied the entry and has no whole copy, it names its `checkpoint`.
    """

    group: int
    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    entries: tuple[Entry, ...]
    is_applied: bool = True
    checkpoint: SnapshotMeta | None = None


class ResyncVote(NamedTuple):
    """`is_consent` True: the receiver may resync. False: the sender asks whether it may (repair/resync.py)."""

    is_consent: bool


class RosterProposal(NamedTuple):
    """The roster that the sender wants next, encoded, for the metadata leader (membership/roster_requests.py)."""

    roster: bytes


class RelayStatus(NamedTuple):
    """A leader tells a node without a vote what its shard has applied (relay.py).

    Args:
        revision: of the roster that the shard has reached.
        epoch, sent: the epoch whose effects the leader relays to the receiver, and how far it has sent it; 0: none.
    """

    group: int
    meta: SnapshotMeta
    revision: int
    epoch: int
    sent: int


class RelayRequest(NamedTuple):
    """The sender wants the effects of its epoch from the entries above `cursor`. Epoch 0: it wants no more."""

    group: int
    epoch: int
    cursor: int


class RelayFrame(NamedTuple):
    """All effects for the receiver's epoch from the entries above `after`, up to `upto`.

    Args:
        seq: the receiver's last batch that is applied.
        is_over: there are no effects, because the epoch has ended, or the leader no longer has all of them.
        payload: see `EffectCodec`; empty if there are no effects.
    """

    group: int
    epoch: int
    after: int
    upto: int
    seq: int
    is_over: bool
    payload: bytes


class RecordsRequest(NamedTuple):
    """A gateway wants messages that have not come with their deliveries (node/relay/endpoint.py).

    Args:
        spans: each has the index of an entry, the offset of a command in it, a first record and a count.
    """

    group: int
    spans: tuple[tuple[int, ...], ...]


class RecordsReply(NamedTuple):
    """`payload` is like that of a frame, without effects. `repairing`: a span that waits for a repair, or empty."""

    group: int
    repairing: tuple[int, ...]
    payload: bytes


class Flows(NamedTuple):
    """The progress of consumers, oldest first: each a uid and a `QueueFlow` (node/control/flows.py)."""

    group: int
    flows: tuple[tuple[int, ...], ...]


class FlowSubscription(NamedTuple):
    """Publishers at the sender wait for these queues, so it wants their `Flows` without delay."""

    group: int
    uids: tuple[int, ...]


class UnreadReport(NamedTuple):
    """Each a uid, and how many messages of that queue the sender's consumers have not read (node/control/flows.py)."""

    counts: tuple[tuple[int, ...], ...]


class PublishLimit(NamedTuple):
    """How fast the receiver may publish to a queue, or with uid 0 to the shard (node/control/copy_pacing.py)."""

    group: int
    uid: int
    bytes_per_s: int


class QueueHolds(NamedTuple):
    """The queues of `leader` whose publishers must wait (node/control/publisher_holds.py). A relay passes it on."""

    leader: int
    receiver: int
    uids: tuple[int, ...]


class ColocatedBytes(NamedTuple):
    """Each a uid, and the bytes of its colocation group in this shard (node/control/queue_moves/gathering.py)."""

    group: int
    counts: tuple[tuple[int, ...], ...]


class StoredBytes(NamedTuple):
    """What the vhosts with a quota have in a shard. The receiver can look a vhost up, but cannot list them."""

    group: int
    by_vhost: Counter[str]


class UsageReport(NamedTuple):
    """The sender's free disk space, and the id, load and stored bytes of each shard that it leads.

    The last two are its `BacklogReport` (node/control/usage_reports.py).
    """

    free_bytes: int
    shards: tuple[tuple[int, ...], ...]
    backlog_bytes: int = 0
    largest_backlog_bytes: int = 0


class DiskReport(NamedTuple):
    """The sender's `Disk`, and the id, live bytes and obstacle of each shard that it leads; see `Usage`."""

    stored_bytes: int
    capacity_bytes: int
    headroom_bytes: int
    shards: tuple[tuple[int, ...], ...]


class MemoryReport(NamedTuple):
    """The `Room` of the sender's memory guard (node/control/memory_reports.py)."""

    free_bytes: int
    reserve_bytes: int


FREEZE_MS_MAX = 1_600


class Freeze(NamedTuple):
    """The receiver's leaders should propose no batches for this long; 0: they may go on (backup/manager.py)."""

    duration_ms: int


class BackupRequest(NamedTuple):
    """A step of a pin set: the receiver's share of a backup that the sender serves (backup/remote.py)."""

    pin_set: int
    seq: int
    step: int
    groups: tuple[int, ...] = ()
    indexes: tuple[int, ...] = ()
    time_ms: int = 0


class BackupReply(NamedTuple):
    """`payload` is a frame of backup/stream.py. With `seq` 0 it says why the pin set has failed, or is empty."""

    pin_set: int
    seq: int
    payload: bytes


class Health(IntFlag):
    LOW_ON_DISK = 1
    LOW_ON_MEMORY = 2
    RECOVERING = 4  # it lacks data that its disk has lost or has no space for, so no majority can count on it
    LEASED = 8  # it has its lease in every group (cluster/membership/leases.py)
    DRAINED = 16  # it is leaving or in maintenance, and its clients have gone
    SLOW_DISK = 32  # its writes have been late for a while (cluster/membership/stall_detector.py)
    STARVED = 64  # its event loop has been behind for a while, for lack of processor time
    DEGRADED = 128  # for one of these two causes it is much slower than a majority, and wants no leadership
    STALLED = 256  # it is degraded, and so slow that it has closed its clients
    DAMAGED = 512  # its store waits for a rebuild, so it should not lead (cluster/repair/store_repair.py)
    RECLAIMING = 1024  # it is low on memory, but still frees what it can, which may be enough
    MAINTENANCE = 2048  # it is about to be stopped, so it takes no clients and should not lead
    SHORTAGE = LOW_ON_DISK | LOW_ON_MEMORY | RECLAIMING


class HealthReport(NamedTuple):
    """How the sender and its links are (cluster/membership/failure_detector.py).

    Args:
        echo_ms: the receiver's clock in the newest envelope that the sender has got from it.
        contacts: the peers that the sender is in contact with.
        shortages: (node, what it is low on) of these peers.
        write_ms, pause_ms: the longest that a write has taken lately, and that the event loop has been behind.
        index, is_promise, is_stopping: for the metadata lease (cluster/membership/metadata_lease.py).
    """

    echo_ms: int
    contacts: tuple[int, ...]
    health: Health
    shortages: tuple[tuple[int, Health], ...]
    write_ms: int = 0
    pause_ms: int = 0
    index: int = 0  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    is_promise: bool = False
    is_stopping: bool = False


class Invalidate(NamedTuple):
    """The receiver must not act on metadata older than this committed entry (cluster/membership/invalidations.py).

    Args:
        unreached: peers from which the sender expects no reply.
    """

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    unreached: tuple[int, ...]


class InvalidateReply(NamedTuple):
    """The sender does not, and none of its promises lets the nodes in `cleared` do so."""

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    cleared: tuple[int, ...]


class Beat(NamedTuple):
    """Stands for the heartbeats of idle groups, and for the answers to them (cluster/multiraft/quiescence.py).

    Args:
        positions: three numbers for each group: its id, its term and its last index.
    """

    positions: tuple[int, ...]


PeerMessage = (
    SnapshotOffer
    | SnapshotAccept
    | SnapshotPart
    | SnapshotPartReply
    | ChecksumReport
    | RepairRequest
    | RepairReply
    | ResyncVote
    | RosterProposal
    | Freeze
    | BackupRequest
    | BackupReply
    | HealthReport
    | Invalidate
    | InvalidateReply
    | Beat
    | RelayStatus
    | RelayRequest
    | RelayFrame
    | RecordsRequest
    | RecordsReply
    | Flows
    | FlowSubscription
    | UnreadReport
    | PublishLimit
    | QueueHolds
    | ColocatedBytes
    | StoredBytes
    | UsageReport
    | DiskReport
    | MemoryReport
)
"""All that nodes tell each other beside Raft and the command pipelines (messenger.py)."""

PIGGYBACKED: dict[type, Callable[[Any, Any], PeerMessage]] = {
    Flows: lambda earlier, later: Flows(later.group, earlier.flows + later.flows),
    **dict.fromkeys((StoredBytes, UsageReport, DiskReport, MemoryReport), lambda _, later: later),
}
"""These are not worth an envelope. They wait for the next one to their peer, at most until its next health report.
Meanwhile the function makes one message out of two of the same type and group."""

STATE_REPORTS = frozenset({HealthReport, StoredBytes, UsageReport, DiskReport, MemoryReport})
"""Each replaces the last one of its type and group. So the receiver drops one that a newer one has overtaken."""


@dataclass(slots=True)
class Envelope:
    """Everything that one node says to one peer in one turn.

    Args:
        boot: boot epoch of the sender's process.
        to_boot: boot epoch of the receiver's process as far as the sender knows, 0 if it does not.
        mark: the mark of the sender's store. All that the envelope acknowledges was durable when the store had this
            mark.
        messages: (group, Raft message) in the order they were made.
        batches, expects, peer_messages: see their classes. All lists may be empty: an empty envelope says "I am here".
        clock_ms: the sender's own clock; 0 if it does not say.
    """

    sender: int
    boot: int
    to_boot: int
    messages: list[tuple[int, RaftMessage]] = field(default_factory=list)
    batches: list[Batch] = field(default_factory=list)
    expects: list[Expect] = field(default_factory=list)
    peer_messages: list[PeerMessage] = field(default_factory=list)
    mark: int = 0
    clock_ms: int = 0
