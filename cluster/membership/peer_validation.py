"""Validates the messages of peers before a group gets them.

A peer knows the secret of the cluster. But it may be damaged, run another version, or not be what it seems. For a
message that no correct peer can send, the validator raises `PeerProtocolError`: the link to the peer ends, and this
node goes on. After validation, a failed `assert` means a fault of our own.

As Raft does, the validator trusts a leader about its log. But it lets only entries pass that every member can apply.
A peer's roster may be newer or older than this node's, so any node id passes: the host drops what is for unknown nodes.
"""

import struct
from collections.abc import Callable, Collection, Mapping
from typing import Any

from cluster.interfaces import MARK_MAX
from cluster.raft.membership import decode_change, members
from cluster.raft.rpc import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    RaftMessage,
)
from cluster.replication import hollow, roster_register, version
from cluster.replication.checksums import ChecksumReport, is_checksum_request
from cluster.replication.envelope import (
    FREEZE_MS_MAX,
    Batch,
    Beat,
    Envelope,
    Expect,
    Freeze,
    HealthReport,
    Invalidate,
    PeerMessage,
    PeerProtocolError,
    RecordsRequest,
    RelayFrame,
    RelayRequest,
    RelayStatus,
    RepairReply,
    RosterProposal,
    SnapshotAccept,
    SnapshotOffer,
    SnapshotPart,
    SnapshotPartReply,
)
from cluster.replication.group import Group
from cluster.replication.origin import BATCH_HEADER, BOOT_MAX, EPOCH_SHIFT, ORIGIN_GONE_LAYOUT
from cluster.replication.outages import OUTAGE_LAYOUT
from cluster.replication.state_machine import StateMachine
from cluster.replication.transient_group import TransientGroup, TransientProxy
from cluster.roster import NODE_ID_MAX, SHARDS_MAX, Roster
from cluster.types import BATCH, METADATA_GROUP, Entry, EntryKind, SnapshotMeta, transient_owner_of

TERM_OR_INDEX_JUMP_MAX = 1 << 40
"""No correct peer names a term or an index further ahead than this. If a group took one over, it could exceed a u64."""
TS_MAX = 1 << 48
"""The latest time in ms, some nine thousand years away. State machines add to times and store them."""
_REPLICA_MESSAGE_TYPES = {
    SnapshotOffer,
    SnapshotAccept,
    SnapshotPart,
    SnapshotPartReply,
    ChecksumReport,
    RepairReply,
}


class PeerValidator:
    """Checks the messages of peers for one node. `newest` is the newest version that this program knows."""

    def __init__(
        self,
        groups: Mapping[int, Group],
        transient: TransientGroup,
        proxies: Mapping[int, TransientProxy],
        newest: int,
    ) -> None:
        self._groups = groups
        self._transient = transient
        self._proxies = proxies
        self._newest_version = newest
        self._raft_message_checks: dict[type, Callable[[Group, Any], None]] = {
            AppendEntries: self._append,
            AppendReply: _check_append_reply,
            Heartbeat: _check_heartbeat,
            HeartbeatReply: _check_heartbeat_reply,
            InstallSnapshot: _refuse_snapshot,
        }
        self._peer_message_checks: dict[type, Callable[[Any], object]] = {
            SnapshotOffer: self._check_snapshot_offer,
            SnapshotAccept: lambda accept: self.check_group(accept.group, accept.term),
            SnapshotPart: self._check_snapshot_part,
            SnapshotPartReply: lambda reply: self.check_group(reply.group, reply.term),
            ChecksumReport: self._check_checksum_report,
            RepairReply: self._check_repair_reply,
            HealthReport: _check_health_report,
            Invalidate: self._check_invalidate,
            Beat: _check_beat,
            RosterProposal: _check_roster_proposal,
            Freeze: _check_freeze,
            RelayStatus: self._check_relay_status,
            RelayRequest: lambda request: check_shard(request.group),
            RelayFrame: _check_relay_frame,
            RecordsRequest: _check_records_request,
        }

    def check_envelope_header(self, envelope: Envelope) -> None:
        if envelope.boot > BOOT_MAX:
            raise PeerProtocolError(f"a node cannot have started {envelope.boot} times")
        if envelope.mark > MARK_MAX:
            raise PeerProtocolError(f"a store cannot have come to mark {envelope.mark}")
        if envelope.clock_ms > TS_MAX:
            raise PeerProtocolError(f"no clock shows {envelope.clock_ms} ms")

    def check_group(self, number: int, term: int) -> Group:
        """Check that a group exists and can have come to a term. Returns the group."""
        group = self._groups.get(number)
        if group is None:
            raise PeerProtocolError(f"there is no group {number}")
        if term > group.raft.term + TERM_OR_INDEX_JUMP_MAX:
            raise PeerProtocolError(f"group {number} cannot have come to term {term}")
        return group

    def check_message(self, number: int, message: RaftMessage) -> Group:
        group = self.check_group(number, message.term)
        check = self._raft_message_checks.get(message.__class__)
        if check is not None:
            check(group, message)
        return group

    def _append(self, group: Group, message: AppendEntries) -> None:
        _check_leader(group, message)
        index, term = message.prev_log_index, message.prev_log_term
        for entry in message.entries:
            index += 1
            if entry.index != index or not term <= entry.term <= message.term:
                raise PeerProtocolError(f"entries of group {group.id} that do not follow each other")
            term = entry.term
            self._check_entry(group, entry)

    def _check_entry(self, group: Group, entry: Entry) -> None:
        """Check that every member can apply an entry. A bad one would end the process of each member, at each start."""
        kind, data = entry.kind, entry.data
        if kind == BATCH:
            is_valid = len(data) >= BATCH_HEADER.size and BATCH_HEADER.unpack_from(data)[0] > 0
            is_valid = is_valid and group.machine.understands(data, BATCH_HEADER.size)
        elif kind == EntryKind.MEMBERSHIP:
            is_valid = _is_membership_change(data)
        elif kind == EntryKind.COMPARE:
            is_valid = is_checksum_request(data)
        elif kind == EntryKind.VERSION:
            is_valid = 0 < version.decode(data) <= self._newest_version
        elif kind == EntryKind.ORIGIN_GONE:
            is_valid = len(data) == ORIGIN_GONE_LAYOUT.size and ORIGIN_GONE_LAYOUT.unpack(data)[0] > 0
        elif kind == EntryKind.OUTAGE:
            is_valid = len(data) == OUTAGE_LAYOUT.size
        elif kind == EntryKind.ROSTER:
            is_valid = roster_register.is_valid(group.id, data)
        else:
            is_valid = kind == EntryKind.NOOP
        if not is_valid or entry.ts > TS_MAX:
            raise PeerProtocolError(f"an entry of group {group.id} that nobody can apply")

    def _check_stored_entry(self, group: Group, entry: Entry) -> None:
        """Check an entry that is kept beside the log, and so may be hollow."""
        if entry.kind != EntryKind.HOLLOW:
            self._check_entry(group, entry)
            return
        is_hollow = group.id != METADATA_GROUP and entry.data.startswith(hollow.MAGIC)
        if not is_hollow or entry.ts > TS_MAX or not group.machine.understands(entry.data, hollow.HEAD.size):
            raise PeerProtocolError(f"a hollow entry of group {group.id} that nobody can read")

    def check_batch(self, sender: int, boot: int, batch: Batch) -> None:
        """Check commands of a peer's pipeline into a group of the cluster, or into a transient group."""
        is_transient = 0 < transient_owner_of(batch.group) <= NODE_ID_MAX
        machine: StateMachine = (
            self._transient.machine if is_transient else self.check_group(batch.group, 0).machine
        )
        if len(batch.data) < BATCH_HEADER.size:
            raise PeerProtocolError("a batch without a header")
        node, epoch, _ = BATCH_HEADER.unpack_from(batch.data)
        is_relayed = batch.group == self._transient.id and node not in (0, sender, self._transient.node)
        if not is_relayed and (node != sender or epoch >> EPOCH_SHIFT != boot):
            raise PeerProtocolError(f"a batch of node {node} in epoch {epoch}, from another process")
        if transient_owner_of(batch.group) == sender:
            raise PeerProtocolError(f"a batch of node {sender} for its own transient group")
        if not machine.understands(batch.data, BATCH_HEADER.size):
            raise PeerProtocolError(f"commands that group {batch.group} does not know")

    def check_expect(self, sender: int, expect: Expect) -> None:
        """Check what a leader wants next, or what the owner of a transient group has done."""
        owner, proxy = transient_owner_of(expect.group), self._proxies.get(expect.group)
        if not owner:
            if expect.group in self._groups:
                self.check_group(expect.group, expect.term)
            else:
                check_shard(expect.group)
            return
        is_relayed = expect.origin == self._transient.node
        if (
            owner == self._transient.node
            or not _are_valid_node_ids([owner])
            or (owner != sender and not is_relayed)
        ):
            raise PeerProtocolError(f"group {expect.group} is not the transient group of node {sender}")
        if expect.origin and not is_relayed:
            if not _are_valid_node_ids([expect.origin]) or expect.origin == sender:
                raise PeerProtocolError(f"nothing can be passed on to node {expect.origin}")
        elif (
            proxy is not None
            and expect.epoch == proxy.pipeline.epoch
            and expect.seq > proxy.pipeline.next_seq
        ):
            raise PeerProtocolError(f"group {expect.group} had no batch {expect.seq - 1}")

    def admits(self, message: PeerMessage) -> bool:
        """Check a peer message. False: it is for a replica that this node does not have."""
        group = getattr(message, "group", METADATA_GROUP)
        if group not in self._groups:
            check_shard(group)
            if message.__class__ in _REPLICA_MESSAGE_TYPES:
                return False
        check = self._peer_message_checks.get(message.__class__)
        if check is not None:
            check(message)
        return True

    def _check_invalidate(self, request: Invalidate) -> None:
        if request.index > self._groups[METADATA_GROUP].raft.last_index + TERM_OR_INDEX_JUMP_MAX:
            raise PeerProtocolError(f"the metadata cannot have come to entry {request.index}")

    def _check_checksum_report(self, report: ChecksumReport) -> None:
        self.check_group(report.group, 0)
        if not report.is_valid:
            raise PeerProtocolError(f"malformed checksums of group {report.group}")

    def _check_repair_reply(self, reply: RepairReply) -> None:
        group = self.check_group(reply.group, 0)
        if reply.checkpoint is not None:
            self._check_snapshot_meta(reply.group, reply.checkpoint)
        for entry in reply.entries:
            if entry.index != reply.index:
                raise PeerProtocolError(f"another entry of group {reply.group} than {reply.index}")
            self._check_stored_entry(group, entry)

    def _check_snapshot_offer(self, offer: SnapshotOffer) -> None:
        group, meta = self.check_group(offer.group, offer.term), offer.meta
        if (
            meta.term > offer.term
            or meta.index > group.raft.last_index + TERM_OR_INDEX_JUMP_MAX
            or meta.ts > TS_MAX
        ):
            raise PeerProtocolError(
                f"group {offer.group} cannot have come to entry {meta.index} of term {meta.term}"
            )
        self._check_snapshot_meta(offer.group, meta)

    def _check_relay_status(self, status: RelayStatus) -> None:
        check_shard(status.group)
        self._check_snapshot_meta(status.group, status.meta)

    def _check_snapshot_meta(self, group: int, meta: SnapshotMeta) -> None:
        if not meta.configuration.voters or not _are_valid_node_ids(members(meta.configuration)):
            raise PeerProtocolError(f"group {group} cannot have members {members(meta.configuration)}")
        if meta.machine_version > self._newest_version:
            raise PeerProtocolError(
                f"the state of group {group} is of the newer version {meta.machine_version}"
            )

    def _check_snapshot_part(self, part: SnapshotPart) -> None:
        group = self.check_group(part.group, part.term)
        index = 0
        for entry in part.entries:
            if not index < entry.index <= part.index or entry.term > part.term:
                raise PeerProtocolError(f"entries of group {part.group} that its snapshot cannot hold")
            index = entry.index
            self._check_stored_entry(group, entry)


def check_shard(number: int) -> None:
    """Check a shard of which this node has no replica. The sender's roster may have more shards than this node's."""
    if not METADATA_GROUP < number <= SHARDS_MAX:
        raise PeerProtocolError(f"there is no shard {number}")


def _check_relay_frame(frame: RelayFrame) -> None:
    check_shard(frame.group)
    if frame.upto <= frame.after:
        raise PeerProtocolError(f"effects of group {frame.group} from no entry")


def _check_records_request(request: RecordsRequest) -> None:
    if not request.spans:
        raise PeerProtocolError(f"a request for no records of group {request.group}")


def _are_valid_node_ids(ids: Collection[int]) -> bool:
    return not ids or (min(ids) > 0 and max(ids) <= NODE_ID_MAX)


def _is_membership_change(data: bytes) -> bool:
    try:
        change = decode_change(data)
    except ValueError, struct.error:
        return False
    return _are_valid_node_ids([node for _, node in change.operations])


def _check_health_report(report: HealthReport) -> None:
    if not _are_valid_node_ids([*report.contacts, *dict(report.shortages)]):
        raise PeerProtocolError("a report of nodes that no cluster has")


def _check_beat(beat: Beat) -> None:
    if len(beat.positions) % 3:
        raise PeerProtocolError("a beat with an incomplete position")


def _check_freeze(freeze: Freeze) -> None:
    if freeze.duration_ms > FREEZE_MS_MAX:
        raise PeerProtocolError(f"no freeze lasts {freeze.duration_ms} ms")


def _check_roster_proposal(proposal: RosterProposal) -> None:
    try:
        Roster.decode(proposal.roster)
    except ValueError as error:
        raise PeerProtocolError(str(error)) from error


def _check_leader(group: Group, message: AppendEntries | Heartbeat) -> None:
    raft = group.raft
    if message.term == raft.term and raft.leader not in (0, message.source):
        raise PeerProtocolError(f"group {group.id} has another leader in term {message.term}")


def _check_heartbeat(group: Group, message: Heartbeat) -> None:
    _check_leader(group, message)
    raft = group.raft
    if message.term >= raft.term and message.leader_commit > raft.log.last_index and not raft.recovering:
        raise PeerProtocolError(f"group {group.id} never acknowledged entry {message.leader_commit} here")


def _check_append_reply(group: Group, message: AppendReply) -> None:
    raft = group.raft
    is_counted = raft.is_leader and message.term == raft.term and not message.rejected
    if is_counted and message.index > raft.log.last_index:
        raise PeerProtocolError(f"group {group.id} has no entry {message.index} in term {message.term}")


def _check_heartbeat_reply(group: Group, message: HeartbeatReply) -> None:
    lead = group.raft.leadership
    if lead is not None and message.term == group.raft.term and message.token > lead.reads.number:
        raise PeerProtocolError(f"group {group.id} had no read {message.token} in term {message.term}")


def _refuse_snapshot(group: Group, _message: InstallSnapshot) -> None:
    raise PeerProtocolError(f"a snapshot of group {group.id} that did not come in parts")
