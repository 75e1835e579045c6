"""Command pipelines: a node's commands for a group count exactly once, and in order.

A node has one pipeline for each group. In each turn it joins its commands for the group to a batch. The batches of an
epoch have the numbers 1, 2, 3 ... The node keeps each batch until it knows that it is applied.

The leader of the group accepts only the next number, so the log holds the batches in order. A change of leader can
write a batch twice. `apply` accepts only the next number too, so the batch counts once (Raft dissertation 6.3, with a
node in the place of a client).

Nobody waits for a background batch. The leader defers it until another batch comes, or until its next tick, so that
both share a round of consensus. It delays no later batch of its pipeline.

A few bytes can ask for much work. Such costly commands enter the log at the pace at which they are applied, so that the
commands of other nodes find a short log. Here they wait, and cheap commands that do not depend on them go ahead.

An epoch ends when the node's process ends, when the group declares the node gone, or when the node had to install a
snapshot. A batch that was not applied by then will never be applied.
"""

import struct
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import accumulate, pairwise
from typing import Protocol

from cluster.replication.envelope import Expect
from cluster.types import GUARANTEED_INFLIGHT_BYTES

BATCH_HEADER = struct.Struct(">HQQ")
"""The head of a batch: node, epoch, seq."""
ORIGIN_GONE_LAYOUT = struct.Struct(">HQ")
"""The data of an ORIGIN_GONE entry: node, epoch."""
_ROW_LAYOUT = struct.Struct(">QQ")

BATCH_BYTES_MAX = 256 * 1024
"""A batch closes before it exceeds this. A whole row is read for any of its messages, so rows must stay small.
A single command may be larger, and then gets a batch of its own."""
HELD_TICKS_MAX = 4
"""A held command leaves after so many ticks, even if nobody hurries it."""
TURNS_IN_FLIGHT_MAX = 3
"""Turns with batches that are not applied yet. More turns at once would only make batches smaller."""
PIPELINED_BATCH_BYTES_MIN = 16 * 1024
"""While batches are in flight, new commands wait for their end, unless there are this many bytes of them. A round of
consensus costs as much for one message as for a hundred, and two small rounds at once slow each other down."""
UNAPPLIED_BYTES_MAX = 8 * 1024 * 1024
"""Formed batches of one pipeline that are not applied yet. A leader may have to keep them for each node and group."""
COST_IN_FLIGHT_MAX = 4_096
"""Of the formed batches of one pipeline, in the unit of `CommandCosts`."""
COSTLY_IN_FLIGHT_MIN = 4
"""So many costly commands may be in flight whatever they cost: equal ones are much cheaper together."""
OVERTAKE_SCAN_MAX = 1_024
"""So many of the waiting commands are searched for those that may go ahead."""
RESEND_DELAY_STEP_BYTES = 4 * 1024 * 1024
REQUEST_AGAIN_MS = 100
"""Least time between two requests for the same part of a pipeline: each makes the other end send all that follows."""

EPOCH_SHIFT = 16
"""The first epoch of a pipeline is the boot epoch of its process, shifted by this. The low bits count the later epochs.
"""
BOOT_MAX = (1 << 63 - EPOCH_SHIFT) - 1
"""The highest boot epoch. No node starts so often, but a damaged node may claim it."""
ENDED_EPOCH_SEQ = 0
"""The next seq of an epoch that has ended. No batch has this number, so none is accepted."""
UNKNOWN_POSITION = (0, ENDED_EPOCH_SEQ)
"""The epoch and the next seq of a node that never sent a batch."""
RESTORED_EPOCH = 0
"""In a restored group, the epoch of the origins of the cluster that was backed up. Every real epoch is higher."""
RESTORED_ROW = _ROW_LAYOUT.pack(RESTORED_EPOCH, 1)


class CommandCosts(Protocol):
    """To the cluster, commands are opaque. The owner of the state machines judges them."""

    part_bytes_min: int
    """A command whose first part is shorter is cheap."""

    def cost(self, parts: Sequence[bytes]) -> int:
        """How many things the command changes. 0: it is cheap."""

    def overtakers(self, previous: Sequence[bytes], held: Iterable[Sequence[bytes]]) -> Iterable[int]:
        """The positions of the `held` commands that may go ahead of the others, right behind `previous`."""


@dataclass(slots=True)
class PendingBatch:
    """A formed batch. `upto` counts the commands of this epoch that were submitted up to the end of the batch."""

    seq: int
    turn: int
    upto: int
    data: bytes
    is_background: bool = False


@dataclass(slots=True)
class CommandPipeline:
    """The sending end of this node's pipeline into one group."""

    node: int
    group: int
    epoch: int
    # Until the group is known to have this version, only empty commands leave (version.py). 0: it has.
    awaited_version: int = 0
    next_seq: int = 1
    submitted: int = 0
    applied: int = 0
    # The leader that requested the pipeline with an Expect; 0: none yet, so keep all batches here.
    leader: int = 0
    resent_at_ms: int = 0
    oldest_seq_at_check: int = 0  # seq of the oldest batch when the host last checked for overdue ones
    # Leader, term, epoch and seq of the last Expect acted upon.
    expected: tuple[int, int, int, int] = (0, 0, 0, 0)
    pending: deque[PendingBatch] = field(default_factory=deque)
    unapplied_bytes: int = 0  # of `pending`
    has_unbatched: bool = False  # there are commands for the next `form`
    is_awaited: bool = False  # somebody waits for them
    # Whether a batch may go beyond `GUARANTEED_INFLIGHT_BYTES`; if not, its group is touched later.
    admits: Callable[[], bool] = lambda: True
    costs: CommandCosts | None = None
    # (commands before it, cost) until applied.
    _costly_commands: deque[tuple[int, int]] = field(default_factory=deque)
    _parts: list[bytes] = field(default_factory=list)
    _ends: list[tuple[int, int]] = field(default_factory=list)  # (parts, bytes) after each gathered command
    _bytes: int = 0
    _held_command_count: int = 0  # number of gathered commands that may outlast a tick
    _held_ticks: int = 0
    _turns_in_flight: int = 0  # number of turns from which the pending batches come, but for background ones
    _linger_turn: int = -1  # no batch is formed in this turn
    _is_due: bool = False  # what was gathered leaves now, even if nobody waits for it

    @property
    def is_busy(self) -> bool:
        """Whether commands that somebody waits for are in flight, or will be once there is a leader."""
        return bool(self._turns_in_flight) or self.is_awaited

    @property
    def is_last_batch_background(self) -> bool:
        """Whether the leader may be deferring the last batch."""
        return bool(self.pending) and self.pending[-1].is_background

    @property
    def resend_delay_factor(self) -> int:
        """By how much it waits longer than usual before it sends again: a repeat would only delay large batches."""
        return 1 + self.unapplied_bytes // RESEND_DELAY_STEP_BYTES

    @property
    def can_form_batch(self) -> bool:
        if not self._turns_in_flight:
            return self.is_awaited or self._is_due
        is_worth_it = self.is_awaited and self._bytes >= PIPELINED_BATCH_BYTES_MIN
        return is_worth_it and self._turns_in_flight < TURNS_IN_FLIGHT_MAX

    def hold_last(self) -> None:
        """Let the last command, which is deferred, wait for `hurry` beyond the next tick."""
        self._held_command_count += self.has_unbatched

    def tick(self) -> None:
        """Call this while commands are gathered. They leave now, unless all of them are held."""
        self._held_ticks += 1
        if self._held_command_count < len(self._ends) or self._held_ticks > HELD_TICKS_MAX:
            self.hurry()

    def hurry(self) -> None:
        """Take deferred commands in the next `form`, too: they have waited long enough, or somebody needs them now."""
        self.is_awaited = self.has_unbatched

    def submit(self, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:
        """Gather one command for a later `form`. A deferred one waits for another command's batch, or for `hurry`."""
        if not is_deferred:
            self.is_awaited = True
        self._parts.extend(parts)
        size = 0
        for part in parts:
            size += len(part)
        self._bytes += size
        costs = self.costs
        if costs and size >= costs.part_bytes_min <= len(parts[0]) and (cost := costs.cost(parts)):
            self._costly_commands.append((self.submitted, cost))
        self._ends.append((len(self._parts), self._bytes))
        self.submitted += 1
        self.has_unbatched = True

    def submit_background(self, parts: tuple[bytes, ...]) -> None:
        """Gather a command for the next `form`. Unless somebody waits for another one, they make a background batch."""
        self.submit(parts, is_deferred=True)
        self._is_due = True

    def linger(self, turn: int) -> bool:
        """Keep a small batch back in the turn that answers the one before it. Returns whether there is such a batch.

        Clients that wait for each answer can then join it. Otherwise they would form two cohorts that take turns, and
        each message would bear twice its share of a round.
        """
        if self.can_form_batch and self._bytes < PIPELINED_BATCH_BYTES_MIN:
            self._linger_turn = turn
        return self._linger_turn == turn

    def note_version(self, number: int) -> bool:
        """The group has committed this version. Returns whether commands that have waited for it can leave now."""
        if not 0 < self.awaited_version <= number:
            return False
        self.awaited_version = 0
        return self.can_form_batch

    def form(self, turn: int) -> list[PendingBatch]:
        """Make numbered batches of the gathered commands, unless enough is in flight already."""
        if not self.can_form_batch or turn == self._linger_turn:
            return []
        formed: list[PendingBatch] = []
        start = start_bytes = done = 0
        first_command = self.submitted - len(self._ends)
        if self.awaited_version:
            count = self._ends.count((0, 0))
        else:
            count = self._admit_costly() if self._costly_commands else len(self._ends)
        while done < count and self.unapplied_bytes < UNAPPLIED_BYTES_MAX:
            last = done
            while last + 1 < count and self._ends[last + 1][1] - start_bytes <= BATCH_BYTES_MAX:
                last += 1
            end, end_bytes = self._ends[last]
            if (
                self.unapplied_bytes + BATCH_HEADER.size + end_bytes - start_bytes > GUARANTEED_INFLIGHT_BYTES
                and not self.admits()
            ):
                break
            head = BATCH_HEADER.pack(self.node, self.epoch, self.next_seq)
            data = b"".join([head, *self._parts[start:end]])
            batch = PendingBatch(self.next_seq, turn, first_command + last + 1, data, not self.is_awaited)
            formed.append(batch)
            self.next_seq += 1
            self.unapplied_bytes += len(data)
            start, start_bytes, done = end, end_bytes, last + 1
        if formed and self.is_awaited and not (self._turns_in_flight and self.pending[-1].turn == turn):
            self._turns_in_flight += 1
        self.pending.extend(formed)
        self._held_command_count = self._held_ticks = 0
        if first_command + done == self.submitted:
            self._parts, self._ends, self._bytes = [], [], 0
            self.has_unbatched = self.is_awaited = self._is_due = False
        elif done:
            self._parts = self._parts[start:]
            self._ends = [(parts - start, size - start_bytes) for parts, size in self._ends[done:]]
            self._bytes -= start_bytes
        return formed

    def _admit_costly(self) -> int:
        """How many of the gathered commands may leave now."""
        total = 0
        for number, (before, cost) in enumerate(self._costly_commands):
            total += cost
            if total > COST_IN_FLIGHT_MAX and number >= COSTLY_IN_FLIGHT_MIN:
                if count := before - (self.submitted - len(self._ends)):
                    self._let_overtake(count)
                return count
        return len(self._ends)

    def _let_overtake(self, count: int) -> None:
        """Join cheap commands to the last one that leaves now. Each leaves an empty one in its place.

        So `applied` still counts only commands before which all others are applied.
        """
        assert self.costs is not None
        start, start_bytes = self._ends[count - 2] if count > 1 else (0, 0)
        span = slice(count - 1, count + OVERTAKE_SCAN_MAX)
        ends = [start, *[end for end, _ in self._ends[span]]]
        last, *held = [self._parts[first:end] for first, end in pairwise(ends)]
        room_bytes = BATCH_BYTES_MAX - sum(map(len, last))
        for position in list(self.costs.overtakers(last, held)):
            room_bytes -= sum(map(len, held[position]))
            if room_bytes < 0:
                break
            last += held[position]
            held[position] = []
        commands = (last, *held)
        self._parts[start : ends[-1]] = [part for parts in commands for part in parts]
        sizes = accumulate([sum(map(len, parts)) for parts in commands])
        self._ends[span] = [
            (start + end, start_bytes + size)
            for end, size in zip(accumulate(map(len, commands)), sizes, strict=True)
        ]

    def accept_applied(self, seq: int) -> None:
        """This node has applied all batches up to seq."""
        while self.pending and self.pending[0].seq <= seq:
            batch = self.pending.popleft()
            self.unapplied_bytes -= len(batch.data)
            self.applied = batch.upto
            if not batch.is_background and (not self.pending or self.pending[0].turn != batch.turn):
                self._turns_in_flight -= 1
        while self._costly_commands and self._costly_commands[0][0] < self.applied:
            self._costly_commands.popleft()

    def take_expect(self, leader: int, expect: Expect, now_ms: int) -> int:
        """A leader is ready for this pipeline. Returns the seq from which to send it again; 0: that was just done."""
        request = (leader, expect.term, expect.epoch, expect.seq)
        self.leader = leader
        if request == self.expected and now_ms - self.resent_at_ms < REQUEST_AGAIN_MS // 2:
            return 0
        self.expected = request
        return max(1, expect.seq if expect.epoch == self.epoch else 1)

    def assume_expect(self, leader: int, term: int) -> None:
        """Send to this leader from now on. It may not be ready yet, so its Expect must not count as a repetition."""
        self.leader, self.expected = leader, (leader, term, -1, 0)

    def batches_from(self, seq: int) -> list[PendingBatch]:
        """The formed batches from seq on, in order. A new leader needs them."""
        return [batch for batch in self.pending if batch.seq >= seq]

    def restart(self) -> None:
        """The epoch ended: drop everything and begin the next."""
        self.epoch += 1
        self.next_seq = 1
        self.submitted = self.applied = 0
        self._bytes = self.unapplied_bytes = 0
        self.pending.clear()
        self._costly_commands.clear()
        self._turns_in_flight = 0
        self._parts, self._ends, self._held_command_count = [], [], 0
        self.has_unbatched = self.is_awaited = self._is_due = False


class Origins:
    """The receiving end in `apply`: how far each node's pipeline is applied. It is part of the replicated state."""

    __slots__ = ("_dirty", "by_node")

    def __init__(self) -> None:
        self.by_node: dict[int, tuple[int, int]] = {}
        self._dirty: set[int] = set()

    def get(self, node: int) -> tuple[int, int]:
        """(epoch, next seq) of a node."""
        return self.by_node.get(node, UNKNOWN_POSITION)

    def accepts(self, node: int, epoch: int, seq: int) -> bool:
        """Whether this batch is the next one of its node. Does not change anything."""
        current_epoch, expected = self.by_node.get(node, UNKNOWN_POSITION)
        return seq == expected if epoch == current_epoch else epoch > current_epoch and seq == 1

    def advance(self, node: int, epoch: int, seq: int) -> None:
        self.by_node[node] = (epoch, seq + 1)
        self._dirty.add(node)

    def end(self, node: int, epoch: int) -> bool:
        """End an epoch. False if it is not the present one of the node, or has ended already."""
        current_epoch, expected = self.get(node)
        if epoch != current_epoch or expected == ENDED_EPOCH_SEQ:
            return False
        self.by_node[node] = (epoch, ENDED_EPOCH_SEQ)
        self._dirty.add(node)
        return True

    def positions(self) -> dict[int, tuple[int, int]]:
        """`get` of every node that has sent a batch."""
        return dict(self.by_node)

    def alive(self) -> list[tuple[int, int]]:
        """(node, epoch) of every pipeline that has not ended, by node."""
        return [
            (node, epoch) for node, (epoch, seq) in sorted(self.by_node.items()) if seq != ENDED_EPOCH_SEQ
        ]

    def mark_unsaved(self) -> None:
        self._dirty.update(self.by_node)

    def changed_rows(self) -> list[tuple[bytes, bytes | None]]:
        nodes = sorted(self._dirty)
        self._dirty.clear()
        return [(node.to_bytes(2, "big"), _ROW_LAYOUT.pack(*self.by_node[node])) for node in nodes]

    def restore(self, rows: list[tuple[bytes, bytes]]) -> None:
        self.by_node = {}
        for key, value in rows:
            epoch, seq = _ROW_LAYOUT.unpack(value)
            self.by_node[int.from_bytes(key, "big")] = (epoch, seq)
        self._dirty.clear()


def restored_row(value: bytes) -> bytes | None:
    """What a row of `Origins` becomes in a restored group. None: its epoch has ended, and the row goes."""
    return None if _ROW_LAYOUT.unpack(value)[1] == ENDED_EPOCH_SEQ else RESTORED_ROW
