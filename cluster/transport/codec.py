"""Converts between envelopes and protobuf frames. It checks only their shape, and does no IO.

Sender, boot, source and target are not encoded: they follow from the stream.
"""

from collections.abc import Callable, Iterable
from typing import Any

from cluster.raft import rpc
from cluster.replication.checksums import ChecksumReport
from cluster.replication.envelope import (
    BackupReply,
    BackupRequest,
    Batch,
    Envelope,
    Expect,
    Freeze,
    Health,
    HealthReport,
    Rare,
    RelayFrame,
    RelayNote,
    RelayRequest,
    RelayStatus,
    RepairReply,
    RepairRequest,
    ResyncVote,
    RosterProposal,
    SnapshotAccept,
    SnapshotOffer,
    SnapshotPart,
    SnapshotPartReply,
)
from cluster.transport.frames import join, split
from cluster.types import Configuration, Entry, SnapshotMeta
from cluster.wire import peer_pb2 as pb

NextPayload = Callable[[], bytes]
"""The data of the next entry or batch; IndexError if there is none."""


def to_bytes(envelope: Envelope) -> bytes:
    frame = pb.Frame()
    data: list[bytes] = []
    out = frame.envelope
    out.to_boot, out.mark, out.clock_ms = envelope.to_boot, envelope.mark, envelope.clock_ms
    for group, message in envelope.messages:
        proto = out.messages.add(group=group, term=message.term)
        if isinstance(message, rpc.AppendEntries):
            _write_append_entries(proto.append_entries, message, data)
        else:
            _WRITERS[message.KIND](proto, message)
    for batch in envelope.batches:
        out.batches.add(group=batch.group, pending_from=batch.pending_from, is_background=batch.is_background)
        data.append(batch.data)
    for expect in envelope.expects:
        _write_expect(out.expects, expect)
    for item in envelope.rare:
        if isinstance(item, HealthReport):
            _write_report(out.reports, item)
        else:
            _write_rare(out.rare.add(), item, data)
    return join(frame, data)


def from_bytes(raw: bytes, *, sender: int, boot: int, receiver: int) -> Envelope:
    """The envelope in a frame from a process of `sender`. Raises ValueError if the bytes are no such frame."""
    frame, data = split(raw)
    if not frame.HasField("envelope"):
        raise ValueError("a frame without an envelope")
    proto = frame.envelope
    data.reverse()
    next_payload = data.pop
    try:
        # Most lists are empty, and testing for that costs a third of an empty loop.
        envelope = Envelope(
            sender,
            boot,
            proto.to_boot,
            [(m.group, _read_message(m, sender, receiver, next_payload)) for m in proto.messages],
            [Batch(m.group, next_payload(), m.pending_from, m.is_background) for m in proto.batches]
            if proto.batches
            else [],
            [_read_expect(m) for m in proto.expects] if proto.expects else [],
            [_read_rare(m, next_payload) for m in proto.rare] if proto.rare else [],
            proto.mark,
            proto.clock_ms,
        )
    except IndexError as error:
        raise ValueError("a frame with less data than it names") from error
    if data:
        raise ValueError("a frame with more data than it names")
    if proto.reports:
        envelope.rare += map(_read_report, proto.reports)
    return envelope


def _write_expect(out: Any, expect: Expect) -> None:
    group, term, epoch, seq, replies, origin = expect
    proto = out.add(group=group, term=term, epoch=epoch, seq=seq, origin=origin)
    for replied, content in replies:
        proto.replies.add(seq=replied, content=content)


def _read_expect(m: pb.Expect) -> Expect:
    replies = tuple([(reply.seq, reply.content) for reply in m.replies]) if m.replies else ()
    return Expect(m.group, m.term, m.epoch, m.seq, replies, m.origin)


def _write_report(out: Any, report: HealthReport) -> None:
    proto = out.add(echo_ms=report.echo_ms, contacts=report.contacts, health=report.health)
    proto.write_ms, proto.pause_ms = report.write_ms, report.pause_ms
    for node, health in report.shortages:
        proto.shortages.add(node=node, health=health)


def _read_report(m: pb.HealthReport) -> HealthReport:
    shortages = tuple([(each.node, _health(each.health)) for each in m.shortages])
    return HealthReport(m.echo_ms, tuple(m.contacts), _health(m.health), shortages, m.write_ms, m.pause_ms)


def _health(bits: int) -> Health:
    """Bits of a newer release are ignored."""
    return Health(bits & sum(Health))


# -- rare messages: most have the field names of their values; those with entries or a position do not -------------


def _write_rare(out: pb.Rare, item: Rare, data: list[bytes]) -> None:
    if isinstance(item, RelayFrame):
        frame = out.relay_frame
        frame.group, frame.epoch, frame.after, frame.upto, frame.seq, frame.is_over, payload = item
        data.append(payload)
    elif isinstance(item, RelayNote):
        out.relay_note.group = item.group
        data.append(item.payload)
    elif isinstance(item, BackupRequest):
        out.backup_request.CopyFrom(pb.BackupRequest(**item._asdict()))
    elif isinstance(item, BackupReply):
        out.backup_reply.hold, out.backup_reply.seq, payload = item
        data.append(payload)
    elif isinstance(item, RelayStatus):
        status = out.relay_status
        status.group, meta, status.revision, status.epoch, status.sent = item
        _write_meta(status.meta, meta)
    elif isinstance(item, SnapshotOffer):
        out.offer.group, out.offer.term, out.offer.transfer = item.group, item.term, item.transfer
        _write_meta(out.offer.meta, item.meta)
    elif isinstance(item, SnapshotPart):
        _write_part(out.part, item, data)
    elif isinstance(item, RepairReply):
        reply = out.repair_reply
        reply.group, reply.index, reply.is_applied = item.group, item.index, item.is_applied
        _write_entries(reply.entries, item.entries, data)
    else:
        proto = getattr(out, _PLAIN[item.__class__])
        proto.SetInParent()  # all of its values may be 0
        for name, value in item._asdict().items():
            setattr(proto, name, value)


_PLAIN: dict[type, str] = {
    SnapshotAccept: "accept",
    SnapshotPartReply: "part_reply",
    ChecksumReport: "checksum_report",
    RepairRequest: "repair_request",
    ResyncVote: "resync_vote",
    RosterProposal: "roster_proposal",
    Freeze: "freeze",
    RelayRequest: "relay_request",
}
_PLAIN_BY_FIELD: dict[str, Any] = {name: kind for kind, name in _PLAIN.items()}


def _read_rare(proto: pb.Rare, next_payload: NextPayload) -> Rare:
    kind = proto.WhichOneof("content")
    if kind is None:
        raise ValueError("something of a kind that this version does not know")
    m = getattr(proto, kind)
    if kind in _RARE_READERS:
        return _RARE_READERS[kind](m, next_payload)
    plain = _PLAIN_BY_FIELD[kind]
    item: Rare = plain._make(getattr(m, name) for name in plain._fields)
    return item


def _write_part(out: pb.SnapshotPart, part: SnapshotPart, data: list[bytes]) -> None:
    out.group, out.term, out.index = part.group, part.term, part.index
    out.number, out.last, out.transfer = part.number, part.last, part.transfer
    _write_entries(out.entries, part.entries, data)
    for key, value in part.rows:
        out.rows.add(key=key, value=value)


def _read_part(m: pb.SnapshotPart, next_payload: NextPayload) -> SnapshotPart:
    rows = tuple((row.key, row.value) for row in m.rows)
    entries = _read_entries(m.entries, next_payload)
    return SnapshotPart(m.group, m.term, m.index, m.number, entries, rows, m.last, m.transfer)


_RARE_READERS: dict[str, Callable[[Any, NextPayload], Rare]] = {
    "offer": lambda m, _: SnapshotOffer(m.group, m.term, _read_meta(m.meta), m.transfer),
    "part": _read_part,
    "repair_reply": lambda m, payload: RepairReply(
        m.group, m.index, _read_entries(m.entries, payload), m.is_applied
    ),
    "relay_status": lambda m, _: RelayStatus(m.group, _read_meta(m.meta), m.revision, m.epoch, m.sent),
    "relay_frame": lambda m, payload: RelayFrame(
        m.group, m.epoch, m.after, m.upto, m.seq, m.is_over, payload()
    ),
    "backup_request": lambda m, _: BackupRequest(
        m.hold, m.seq, m.step, tuple(m.groups), tuple(m.indexes), m.time_ms
    ),
    "backup_reply": lambda m, payload: BackupReply(m.hold, m.seq, payload()),
    "relay_note": lambda m, payload: RelayNote(m.group, payload()),
}


def _write_entries(out: Any, entries: Iterable[Entry], data: list[bytes]) -> None:
    for index, term, kind, ts, payload in entries:
        out.add(index=index, term=term, kind=kind, ts=ts)
        data.append(payload)


def _read_entries(entries: Iterable[pb.Entry], next_payload: NextPayload) -> tuple[Entry, ...]:
    return tuple([Entry(proto.index, proto.term, proto.kind, proto.ts, next_payload()) for proto in entries])


def _write_meta(target: pb.SnapshotMeta, meta: SnapshotMeta) -> None:
    target.index, target.term, target.ts = meta.index, meta.term, meta.ts
    target.machine_version = meta.machine_version
    configuration = meta.configuration
    target.configuration.voters.extend(configuration.voters)
    target.configuration.learners.extend(configuration.learners)
    target.configuration.outgoing.extend(configuration.outgoing)
    target.configuration.learners_next.extend(configuration.learners_next)
    target.configuration.auto_leave = configuration.auto_leave


def _read_meta(proto: pb.SnapshotMeta) -> SnapshotMeta:
    c = proto.configuration
    configuration = Configuration(
        tuple(c.voters), tuple(c.learners), tuple(c.outgoing), tuple(c.learners_next), c.auto_leave
    )
    return SnapshotMeta(proto.index, proto.term, proto.ts, configuration, proto.machine_version)


# -- Raft messages: one writer and one reader for each kind; appends are apart, because only they have data ---


def _write_append_entries(out: pb.AppendEntries, message: rpc.AppendEntries, data: list[bytes]) -> None:
    out.prev_log_index, out.prev_log_term = message.prev_log_index, message.prev_log_term
    out.leader_commit, out.quiet = message.leader_commit, message.quiet
    if message.commit_offer:
        out.commit_offer = message.commit_offer
    if message.entries:
        _write_entries(out.entries, message.entries, data)


def _write_append_reply(target: pb.Rpc, message: rpc.AppendReply) -> None:
    out = target.append_reply
    out.index, out.rejected = message.index, message.rejected
    out.hint_index, out.hint_term = message.hint_index, message.hint_term
    out.lazy, out.recovering, out.takes_offers = message.lazy, message.recovering, message.takes_offers


def _write_heartbeat(target: pb.Rpc, message: rpc.Heartbeat) -> None:
    out = target.heartbeat
    out.leader_commit, out.token = message.leader_commit, message.token


def _write_heartbeat_reply(target: pb.Rpc, message: rpc.HeartbeatReply) -> None:
    target.heartbeat_reply.token = message.token


def _write_request_vote(target: pb.Rpc, message: rpc.RequestVote) -> None:
    out = target.request_vote
    out.last_log_index, out.last_log_term = message.last_log_index, message.last_log_term
    out.pre, out.transfer = message.pre, message.transfer
    out.commit, out.commit_term = message.commit, message.commit_term


def _write_vote_reply(target: pb.Rpc, message: rpc.VoteReply) -> None:
    out = target.vote_reply
    out.granted, out.pre = message.granted, message.pre
    out.commit, out.commit_term = message.commit, message.commit_term


def _write_timeout_now(target: pb.Rpc, _message: rpc.TimeoutNow) -> None:
    target.timeout_now.SetInParent()  # it has no field whose setting would do that


def _write_read_index(target: pb.Rpc, message: rpc.ReadIndex) -> None:
    target.read_index.token = message.token


def _write_read_index_reply(target: pb.Rpc, message: rpc.ReadIndexReply) -> None:
    out = target.read_index_reply
    out.token, out.index = message.token, message.index


def _write_install_snapshot(target: pb.Rpc, message: rpc.InstallSnapshot) -> None:
    _write_meta(target.install_snapshot.meta, message.meta)


_WRITERS: dict[rpc.RpcKind, Callable[[pb.Rpc, Any], None]] = {
    rpc.RpcKind.APPEND_REPLY: _write_append_reply,
    rpc.RpcKind.HEARTBEAT: _write_heartbeat,
    rpc.RpcKind.HEARTBEAT_REPLY: _write_heartbeat_reply,
    rpc.RpcKind.REQUEST_VOTE: _write_request_vote,
    rpc.RpcKind.VOTE_REPLY: _write_vote_reply,
    rpc.RpcKind.TIMEOUT_NOW: _write_timeout_now,
    rpc.RpcKind.READ_INDEX: _write_read_index,
    rpc.RpcKind.READ_INDEX_REPLY: _write_read_index_reply,
    rpc.RpcKind.INSTALL_SNAPSHOT: _write_install_snapshot,
}


def _read_message(proto: pb.Rpc, source: int, target: int, next_payload: NextPayload) -> rpc.RaftMessage:
    kind = proto.WhichOneof("content")
    if kind is None:
        raise ValueError("a message of a kind that this version does not know")
    if kind == "append_entries":
        m = proto.append_entries
        entries = _read_entries(m.entries, next_payload) if m.entries else ()
        return rpc.AppendEntries(
            source,
            target,
            proto.term,
            m.prev_log_index,
            m.prev_log_term,
            m.leader_commit,
            entries,
            m.quiet,
            m.commit_offer,
        )
    return _READERS[kind](getattr(proto, kind), source, target, proto.term)


_READERS: dict[str, Callable[[Any, int, int, int], rpc.RaftMessage]] = {
    "append_reply": lambda m, s, t, term: rpc.AppendReply(
        s, t, term, m.index, m.rejected, m.hint_index, m.hint_term, m.lazy, m.recovering, m.takes_offers
    ),
    "heartbeat": lambda m, s, t, term: rpc.Heartbeat(s, t, term, m.leader_commit, m.token),
    "heartbeat_reply": lambda m, s, t, term: rpc.HeartbeatReply(s, t, term, m.token),
    "request_vote": lambda m, s, t, term: rpc.RequestVote(
        s, t, term, m.last_log_index, m.last_log_term, m.pre, m.transfer, m.commit, m.commit_term
    ),
    "vote_reply": lambda m, s, t, term: rpc.VoteReply(s, t, term, m.granted, m.pre, m.commit, m.commit_term),
    "timeout_now": lambda _, s, t, term: rpc.TimeoutNow(s, t, term),
    "read_index": lambda m, s, t, term: rpc.ReadIndex(s, t, term, m.token),
    "read_index_reply": lambda m, s, t, term: rpc.ReadIndexReply(s, t, term, m.token, m.index),
    "install_snapshot": lambda m, s, t, term: rpc.InstallSnapshot(s, t, term, _read_meta(m.meta)),
}
