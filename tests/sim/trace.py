"""The trace of a run: one aligned line per event, formatted only on demand."""

import hashlib
from collections.abc import Iterable
from typing import Any

from cluster.raft import rpc
from cluster.replication.envelope import (
    Beat,
    Envelope,
    HealthReport,
    PeerMessage,
    RelayFrame,
    RelayRequest,
    RelayStatus,
    ResyncVote,
    RosterProposal,
    SnapshotAccept,
    SnapshotOffer,
    SnapshotPart,
    SnapshotPartReply,
)
from cluster.roster import Roster
from cluster.transport.send_queue import NOTE_TYPES

LINES_KEPT = 40

Line = tuple[int, int, str, str, tuple[Any, ...]]
"""Step, virtual milliseconds, who, what, details."""


def format_line(line: Line) -> str:
    step, at_ms, who, what, values = line
    return f"{step:>7} {at_ms:>8} {who:<4} {what:<11} {' '.join(map(_format_value, values))}".rstrip()


def digest(trace: Iterable[Line]) -> str:
    """A hash of the whole trace, to compare runs."""
    hasher = hashlib.sha256()
    for line in trace:
        hasher.update(format_line(line).encode() + b"\n")
    return hasher.hexdigest()


def _format_value(value: Any) -> str:
    if isinstance(value, Envelope):
        return _envelope(value)
    if isinstance(value, Roster):
        return _roster(value)
    if hasattr(value, "envelopes"):
        writes = " ".join(map(_write, value.writes))
        return f"{value.number} writes [{writes}] to {sorted(value.envelopes)}"
    return str(value)


def _roster(roster: Roster) -> str:
    members = [
        f"n{node}:{member.departure or member.state}@{member.profile.zone}/{member.profile.host}"
        for node, member in roster.members.items()
    ]
    groups = [f"g{gid}:{list(each.voters)}>{each.leader}" for gid, each in enumerate(roster.placements)]
    return " ".join([f"r{roster.revision} x{roster.replicas}", *members, *groups])


def _write(write: Any) -> str:
    parts = [f"g{write.group}"]
    if write.install is not None:
        parts.append(f"install {write.install.index}")
    if write.truncate_from is not None:
        parts.append(f"cut {write.truncate_from}")
    if write.entries:
        parts.append(f"{write.entries[0].index}-{write.entries[-1].index}")
    if write.hard_state is not None:
        parts.append(f"t{write.hard_state.term} v{write.hard_state.vote} c{write.hard_state.commit}")
    if write.checkpoint is not None:
        parts.append(f"save {write.checkpoint.index} to {write.compact_to}")
    if write.trims:
        parts.append(f"trim {len(write.trims)}")
    if write.live_rows:
        parts.append(f"live {len(write.live_rows)}")
    return ",".join(parts)


def _envelope(envelope: Envelope) -> str:
    parts = [f"g{group}:{_message(message)}" for group, message in envelope.messages]
    parts += [f"g{batch.group}:batch({len(batch.data)})" for batch in envelope.batches]
    parts += [f"g{expect.group}:expect({expect.term},{expect.seq})" for expect in envelope.expects]
    return " ".join([*parts, *map(_peer_message, envelope.peer_messages)])


def _peer_message(message: PeerMessage) -> str:
    match message:
        case RelayFrame():
            end = "over" if message.is_over else len(message.payload)
            return f"g{message.group}:frame(e{message.epoch & 0xFFFF} {message.after}-{message.upto} {end})"
        case _ if type(message) in NOTE_TYPES:
            return f"g{getattr(message, 'group', 0)}:{type(message).__name__}"
        case RelayRequest():
            return f"g{message.group}:request(e{message.epoch & 0xFFFF} {message.cursor})"
        case RelayStatus():
            return f"g{message.group}:status(t{message.meta.term} {message.meta.index} sent {message.sent})"
        case SnapshotOffer():
            return f"g{message.group}:offer({message.meta.index})"
        case SnapshotAccept():
            return f"g{message.group}:accept({message.index})"
        case SnapshotPart():
            return f"g{message.group}:part({message.index},{message.number})"
        case SnapshotPartReply():
            return f"g{message.group}:parted({message.number},{message.ok})"
        case HealthReport():
            return f"report({list(message.contacts)},{message.health.value})"
        case Beat():
            return f"beat({list(message.positions[::3])})"
        case ResyncVote():
            return "agrees" if message.is_consent else "asks to resync"
        case RosterProposal():
            return f"proposes(r{Roster.decode(message.roster).revision})"
        case _:
            fields = message._asdict()  # `getattr` would find the method `index` of a tuple, with its address
            return f"g{fields.get('group', '')}:{type(message).__name__}({fields.get('index', '')})"


def _message(message: rpc.RaftMessage) -> str:
    name, term = type(message).__name__, message.term
    match message:
        case rpc.AppendEntries():
            return f"Append(t{term} {message.prev_log_index}+{len(message.entries)} c{message.leader_commit})"
        case rpc.AppendReply():
            return f"{'Rejected' if message.rejected else 'Appended'}(t{term} {message.index})"
        case rpc.RequestVote():
            kind = "PreVote" if message.pre else "Vote"
            return f"{kind}(t{term} {message.last_log_index}/{message.last_log_term})"
        case rpc.VoteReply():
            return f"{'Granted' if message.granted else 'Refused'}(t{term}{' pre' if message.pre else ''})"
    return f"{name}(t{term})"
