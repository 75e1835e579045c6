"""Converts between envelopes and protobuf frames. It checks only their shape, and does no IO.

Sender, boot, source and target are not encoded: they follow from the stream. Nearly all frames take a shortcut through
`_codec.pyx`, if that was built.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import fields
from functools import lru_cache
from typing import Any, get_args

from cluster.raft import rpc
from cluster.replication.checksums import ChecksumReport
from cluster.replication.envelope import (
    BackupReply,
    BackupRequest,
    Batch,
    Beat,
    ColocatedBytes,
    DiskReport,
    Envelope,
    Expect,
    Flows,
    FlowSubscription,
    Freeze,
    Health,
    HealthReport,
    Invalidate,
    InvalidateReply,
    MemoryReport,
    PeerMessage,
    PublishLimit,
    QueueHolds,
    RecordsReply,
    RecordsRequest,
    RelayFrame,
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
    StoredBytes,
    UnreadReport,
    UsageReport,
)
from cluster.transport.frames import join, split
from cluster.transport.shapes import ShapeBuilder, checked_row
from cluster.types import Configuration, Entry, SnapshotMeta
from cluster.wire import peer_pb2 as pb

try:
    from cluster.transport._codec import Codec

    COMPILED = True
except ImportError:  # installed without a compiler
    COMPILED = False

NextPayload = Callable[[], bytes]
"""The data of the next entry or batch; IndexError if there is none."""
_HEALTH_BITS = sum(Health)


def serialize(envelope: Envelope) -> bytes:
    """The frame of an envelope, through the generated classes."""
    return join(*to_frame(envelope))


def to_frame(envelope: Envelope) -> tuple[pb.Frame, list[bytes]]:
    """The frame of an envelope, and apart from it its data."""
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
    for item in envelope.peer_messages:
        if isinstance(item, HealthReport):
            _write_report(out.reports, item)
        elif isinstance(item, Beat):
            out.beats.add(positions=item.positions)
        else:
            _write_peer_message(out.peer_messages.add(), item, data)
    return frame, data


def parse(raw: bytes, sender: int, boot: int, receiver: int) -> Envelope:
    """The envelope in a frame from a process of `sender`, through the generated classes. Raises ValueError."""
    return from_frame(*split(raw), sender, boot, receiver)


def from_frame(frame: pb.Frame, data: list[bytes], sender: int, boot: int, receiver: int) -> Envelope:
    """The reverse of `to_frame`. It uses up `data`. Raises ValueError."""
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
            [_read_peer_message(m, next_payload) for m in proto.peer_messages] if proto.peer_messages else [],
            proto.mark,
            proto.clock_ms,
        )
    except IndexError as error:
        raise ValueError("a frame with less data than it names") from error
    if data:
        raise ValueError("a frame with more data than it names")
    if proto.reports:
        envelope.peer_messages += map(_read_report, proto.reports)
    if proto.beats:
        envelope.peer_messages += [Beat(tuple(m.positions)) for m in proto.beats]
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
    proto.index, proto.is_promise, proto.is_stopping = report.index, report.is_promise, report.is_stopping
    for node, health in report.shortages:
        proto.shortages.add(node=node, health=health)


def _read_report(m: pb.HealthReport) -> HealthReport:
    shortages = tuple([(each.node, _health(each.health)) for each in m.shortages])
    lease = (m.index, m.is_promise, m.is_stopping)
    return HealthReport(
        m.echo_ms, tuple(m.contacts), _health(m.health), shortages, m.write_ms, m.pause_ms, *lease
    )


@lru_cache(maxsize=_HEALTH_BITS)
def _health(bits: int) -> Health:
    """Bits of a newer release are ignored."""
    return Health(bits & _HEALTH_BITS)


# -- peer messages: a field has the same name in the class and in peer.proto; `payload` is in the frame's data ------

_PROTO_FIELD_BY_TYPE: dict[type, str] = {
    SnapshotOffer: "offer",
    SnapshotAccept: "accept",
    SnapshotPart: "part",
    SnapshotPartReply: "part_reply",
    ChecksumReport: "checksum_report",
    RepairRequest: "repair_request",
    RepairReply: "repair_reply",
    ResyncVote: "resync_vote",
    RosterProposal: "roster_proposal",
    Freeze: "freeze",
    RelayStatus: "relay_status",
    RelayRequest: "relay_request",
    RelayFrame: "relay_frame",
    BackupRequest: "backup_request",
    BackupReply: "backup_reply",
    Invalidate: "invalidate",
    InvalidateReply: "invalidate_reply",
    RecordsRequest: "records_request",
    RecordsReply: "records_reply",
    Flows: "flows",
    FlowSubscription: "flow_subscription",
    UnreadReport: "unread_report",
    PublishLimit: "publish_limit",
    QueueHolds: "queue_holds",
    ColocatedBytes: "colocated_bytes",
    StoredBytes: "stored_bytes",
    UsageReport: "usage_report",
    MemoryReport: "memory_report",
    DiskReport: "disk_report",
}
_ROW_WIDTHS = {"spans": 4, "flows": 4, "shards": 3, "counts": 2}
"""The fields that are rows of numbers."""
_TYPE_BY_PROTO_FIELD: dict[str, Any] = {name: kind for kind, name in _PROTO_FIELD_BY_TYPE.items()}


def _escaped(vhost: str) -> str:
    """A name may have stray bytes, which a string of protobuf may not."""
    return vhost.encode(errors="backslashreplace").decode()


class _SizesByVhost(Counter[str]):
    def __missing__(self, vhost: str) -> int:
        return self.get(_escaped(vhost), 0)


def _write_peer_message(out: pb.PeerMessage, message: PeerMessage, data: list[bytes]) -> None:
    proto = getattr(out, _PROTO_FIELD_BY_TYPE[message.__class__])
    proto.SetInParent()  # all of its values may be 0
    value: Any
    for name, value in zip(message._fields, message, strict=True):
        if value is None:
            continue
        if name == "payload":
            data.append(value)
        elif name == "by_vhost":
            proto.by_vhost.update({_escaped(vhost): size for vhost, size in value.items()})
        elif name in _ROW_WIDTHS:
            getattr(proto, name).extend([pb.Numbers(values=map(int, row)) for row in value])
        elif not isinstance(value, tuple):
            setattr(proto, name, value)
        elif name == "entries":
            _write_entries(proto.entries, value, data)
        elif name in ("meta", "checkpoint"):
            _write_meta(getattr(proto, name), SnapshotMeta._make(value))
        elif name == "rows":
            proto.rows.extend([pb.Row(key=key, value=row) for key, row in value])
        else:
            getattr(proto, name).extend(value)


def _read_peer_message(proto: pb.PeerMessage, next_payload: NextPayload) -> PeerMessage:
    content = proto.WhichOneof("content")
    if content is None:
        raise ValueError("something of a kind that this version does not know")
    m = getattr(proto, content)
    values: list[Any] = []
    for name in _TYPE_BY_PROTO_FIELD[content]._fields:
        value = next_payload() if name == "payload" else getattr(m, name)
        if isinstance(value, int | bytes | str):
            values.append(value)
        elif name == "entries":
            values.append(_read_entries(value, next_payload))
        elif name == "meta":
            values.append(_read_meta(value))
        elif name == "checkpoint":
            values.append(_read_meta(value) if m.HasField(name) else None)
        elif name == "by_vhost":
            values.append(_SizesByVhost(dict(value)))
        elif name in _ROW_WIDTHS:
            values.append(tuple([checked_row(name, _ROW_WIDTHS[name], tuple(row.values)) for row in value]))
        else:
            values.append(tuple([(row.key, row.value) for row in value] if name == "rows" else value))
    message: PeerMessage = _TYPE_BY_PROTO_FIELD[content]._make(values)
    return message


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
    out.lazy, out.recovering = message.lazy, message.recovering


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
    out = target.read_index
    out.token, out.confirms = message.token, message.confirms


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
        s, t, term, m.index, m.rejected, m.hint_index, m.hint_term, m.lazy, m.recovering
    ),
    "heartbeat": lambda m, s, t, term: rpc.Heartbeat(s, t, term, m.leader_commit, m.token),
    "heartbeat_reply": lambda m, s, t, term: rpc.HeartbeatReply(s, t, term, m.token),
    "request_vote": lambda m, s, t, term: rpc.RequestVote(
        s, t, term, m.last_log_index, m.last_log_term, m.pre, m.transfer, m.commit, m.commit_term
    ),
    "vote_reply": lambda m, s, t, term: rpc.VoteReply(s, t, term, m.granted, m.pre, m.commit, m.commit_term),
    "timeout_now": lambda _, s, t, term: rpc.TimeoutNow(s, t, term),
    "read_index": lambda m, s, t, term: rpc.ReadIndex(s, t, term, m.token, m.confirms),
    "read_index_reply": lambda m, s, t, term: rpc.ReadIndexReply(s, t, term, m.token, m.index),
    "install_snapshot": lambda m, s, t, term: rpc.InstallSnapshot(s, t, term, _read_meta(m.meta)),
}


# -- the shortcut ---------------------------------------------------------------------------------------------


def compiled_codec() -> Codec:
    inner = {"entries": Entry, "meta": SnapshotMeta, "configuration": Configuration}
    shapes = ShapeBuilder({**inner, "replies": tuple, "shortages": tuple}, {"health": _health}, _ROW_WIDTHS)
    rpcs, others, own = (each.DESCRIPTOR.fields_by_name for each in (pb.Rpc, pb.PeerMessage, pb.Envelope))
    lists = {"batches": Batch, "expects": Expect, "reports": HealthReport, "beats": Beat}
    return Codec(
        rpcs=[
            # The first three fields are source, target and term.
            shapes.of(kind, rpcs[kind.KIND.name.lower()], [field.name for field in fields(kind)[3:]])
            for kind in get_args(rpc.RaftMessage)
        ],
        peer_messages=[shapes.of(kind, others[name]) for kind, name in _PROTO_FIELD_BY_TYPE.items()],
        lists=[shapes.of(kind, own[name]) for name, kind in lists.items()],
        serialize=serialize,
        parse=parse,
    )


to_bytes, from_bytes = serialize, parse
if COMPILED:
    _compiled = compiled_codec()
    to_bytes, from_bytes = _compiled.to_bytes, _compiled.from_bytes
