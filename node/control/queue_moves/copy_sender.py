"""Brings the copy of a queue in another shard up to date, in rounds, like the pre-copy of a virtual machine.

A round takes a snapshot of the queue's rows. It sends the messages that the changed rows name and the target lacks, and
then those rows. The target keeps the messages across any fault, so a new sender repeats only the rows.
"""

import heapq
from collections.abc import Callable, Generator, Iterable, Iterator
from functools import partial
from itertools import chain, groupby
from operator import itemgetter
from typing import Any, Final

from cluster.interfaces import LostEntry
from cluster.replication.group import Group
from cluster.replication.incarnations import incarnation_at
from cluster.replication.origin import BATCH_BYTES_MAX
from cluster.replication.state_machine import Row
from cluster.types import Entry
from node.broker.metadata.records import MovePlan
from node.broker.queues import commands
from node.broker.queues.commands import Parts, hollow
from node.broker.queues.moves import copy_commands, rows
from node.broker.queues.moves.commands import import_copy
from node.broker.queues.moves.copy_commands import ResumePoint
from node.broker.queues.moves.name_rounds import STEP_NAMES_MAX, StreamNameRounds
from node.broker.queues.moves.places import FIRST_PLACE, Place, Span
from node.broker.queues.moves.timelines import hand_over_traces
from node.broker.queues.state import columns
from node.control.jobs import Job
from node.session.pending_requests import NoReply, Script

COMMAND_BYTES_MAX = BATCH_BYTES_MAX // 2
"""The last span or row of a command may exceed it."""
COMMAND_SPANS_MAX = 1024
BLOCK_COST_BYTES: Final = 8192
"""To translate a row with runs, or to index one with ids, takes the target longer than its bytes say."""
WINDOW_BYTES = 1 << 20
"""After so many, the sender waits for the target."""
STEP_RUNS_MAX: Final = 1024
"""To sort or to copy so many runs uses up the budget of a step."""


class CopyLost(NoReply):
    """The target has dropped the copy, or follows another sender. The job begins again."""

    def __init__(self) -> None:
        super().__init__(is_expired=False)


class MessagesLost(Exception):
    """No replica of the source can read an entry with live messages."""


class CopySender:
    """Args:
        pace: gets the bytes of each command, and waits until it may be sent.

    Attributes:
        copied_bytes: of the messages that the target has, or is being sent.
        sent_bytes: of all commands of this sender.
        state_bytes: about the memory that the rows of its first round take in the target, so far.
    """

    def __init__(
        self, job: Job, source: Group, uid: int, plan: MovePlan, pace: Callable[[int], Script]
    ) -> None:
        self._job = job
        self._source = source
        self._uid = uid
        self._plan = plan
        self._pace = pace
        self._fencing_token = int.from_bytes(job.requests.node.random_bytes(7))
        self._end: Place = (0, 0, 0)
        self._sent_rows: rows.Snapshot = {}
        self._rounds = 0
        self._stream_name_rounds: StreamNameRounds | None = None
        self._unanswered_bytes = self.sent_bytes = 0
        self.copied_bytes = self.state_bytes = 0
        self._copied_count = self._missing_count = self._round_message_count = self._received_at_snapshot = 0

    @property
    def percent(self) -> int:
        """How many of the messages are copied, as of the snapshot of the present round."""
        total = self._copied_count + self._missing_count
        return 100 * self._copied_count // total if total else 100 * bool(self._rounds)

    @property
    def is_first_round(self) -> bool:
        """Whether its first round has yet to end."""
        return not self._rounds

    def copied_and_added(self) -> tuple[int, int]:
        """How many messages this round has copied, and at most how many have come meanwhile and are still there."""
        done, queue = (
            self._round_message_count - self._missing_count,
            self._job.machine.stored_queues().get(self._uid),
        )
        if queue is None:
            return done, 0
        history = queue.kind.history
        kept = queue.held_count + queue.outbox.message_count + (history.count if history is not None else 0)
        return done, min(queue.books.received - self._received_at_snapshot, kept)

    def begin(self) -> Generator[None, Any, int]:
        """Go on where the last sender has stopped. Returns the last move of the queue that the target knows."""
        job, source = self._job, self._source
        reply = yield from job.ask(
            self._plan.target, copy_commands.begin_copy, self._uid, self._fencing_token, self._plan.id
        )
        if reply is None:
            raise CopyLost
        resume = ResumePoint.decode(reply)
        yield from job.ask(
            source.id, commands.sync_point
        )  # a new leader may know less than the last sender did
        known = incarnation_at(source.incarnations.known, resume.as_of)
        if resume.as_of and (resume.as_of > source.begun or known != resume.incarnation):
            yield from self._restart_copy()  # the log has gone back, so its places name other messages
        self._end, self.copied_bytes = max(resume.end, FIRST_PLACE), resume.size_bytes
        return resume.move

    def send_round(self) -> Generator[None, Any, int]:
        """Returns the bytes that it took. Before the seal, it may raise `MessagesLost`."""
        while self._source.is_mid_apply:
            yield from self._job.pause()
        machine, before_bytes = self._job.machine, self.sent_bytes
        present, sent = machine.export_rows(self._uid), self._sent_rows
        self._received_at_snapshot = machine.stored_queues()[self._uid].books.received if present else 0
        changed = yield from self._changed_rows(present)
        yield from self._send_messages((yield from self._missing_spans(changed)))
        for some in self._changed_names():
            yield from self._send_rows(some)
            yield from self._job.spend(len(some) / STEP_NAMES_MAX)
        yield from self._send_rows([*changed, *[(key, None) for key in sent if key not in present]])
        self._sent_rows = present
        self._rounds += 1
        return self.sent_bytes - before_bytes

    def finish(self, move: int) -> Script:
        """Have the target import the copy. The last round must have begun after the seal."""
        node, queue = self._job.requests.node, self._job.machine.stored_queues().get(self._uid)
        timelines = queue.observer.timelines(self._uid) if queue is not None else []
        for command in hand_over_traces(self._uid, timelines, is_for_target=True):
            node.submit(self._plan.target, command)
        if (
            yield from self._job.ask(self._plan.target, import_copy, self._uid, move, self._fencing_token)
        ) < move:
            yield from self._restart_copy()
        for command in hand_over_traces(self._uid, timelines, is_for_target=False):
            node.submit(self._plan.source, command)

    def close(self) -> None:
        del (
            self._pace
        )  # otherwise it and its transfer keep each other in memory, with all rows that were sent
        if self._stream_name_rounds is not None:
            self._stream_name_rounds.close()

    def _changed_names(self) -> Iterable[list[Row]]:
        queue = self._job.machine.stored_queues().get(self._uid)
        kind = queue.kind if queue is not None else None
        self._stream_name_rounds = self._stream_name_rounds or StreamNameRounds.of(self._uid, kind)
        if self._stream_name_rounds is None:
            return ()
        if not self._stream_name_rounds.follows(kind):
            raise CopyLost
        return self._stream_name_rounds.begin_round()

    def _changed_rows(self, present: rows.Snapshot) -> Generator[None, Any, list[tuple[bytes, bytes]]]:
        changed, sent = [], self._sent_rows
        for key, value in present.items():
            if sent.get(key) != value:
                changed.append((key, rows.encode_unpacked(key, value)))
                if isinstance(value, list):
                    yield from self._job.spend(len(value) / STEP_RUNS_MAX)
        return changed

    def _restart_copy(self) -> Script:
        """The source has all that the copy has. If another sender has taken over, the token is void."""
        yield from self._job.ask(self._plan.target, copy_commands.drop_copy, self._uid, self._fencing_token)
        raise CopyLost

    def _missing_spans(self, changed: list[tuple[bytes, bytes]]) -> Generator[None, Any, Iterator[Span]]:
        """Ascending. It is a merge sort of packed blocks, so it takes less memory than the queue."""
        chains: list[list[bytes]] = []  # of blocks that follow each other, as most do
        last: Span = (0, 0, 0, 0)
        total = missing = 0
        for key, value in changed:
            runs = rows.runs_of(key, value) if rows.has_runs(key) else ()
            if spans := sorted([run[:4] for run in runs if run[:3] >= self._end]):
                if not chains or spans[0] < last:
                    chains.append([])
                chains[-1].append(columns.encode(list(zip(*spans, strict=True))))
                last = spans[-1]
            total += sum([count for _, _, _, count, *_ in runs])
            missing += sum([count for *_, count in spans])
            yield from self._job.spend(len(runs) / STEP_RUNS_MAX)
        self._copied_count, self._missing_count = max(self._copied_count, total - missing), missing
        self._round_message_count = missing
        return heapq.merge(*[chain.from_iterable(map(_spans_of, blocks)) for blocks in chains])

    def _send_messages(self, spans: Iterable[Span]) -> Script:
        copies: list[tuple[Place, Parts]] = []
        size_bytes = 0
        for index, of_entry in groupby(spans, itemgetter(0)):
            wanted = [span[1:] for span in of_entry]
            unpaid = len(wanted)
            for (offset, first, _), parts in (yield from self._copy_entry_spans(index, wanted)):
                command = b"".join(parts)  # its views would keep the whole entry in memory
                copies.append(((index, offset, first), (command,)))
                size_bytes += len(command)
                if size_bytes >= COMMAND_BYTES_MAX or len(copies) >= COMMAND_SPANS_MAX:
                    yield from self._send_copies(copies, size_bytes)
                    copies, size_bytes = [], 0
                unpaid -= 1
                yield from self._job.spend(1 / STEP_RUNS_MAX)
            self._end, count = (index + 1, 0, 0), sum(map(itemgetter(-1), wanted))
            self._copied_count += count
            self._missing_count -= count
            yield from self._job.spend(max(unpaid, 0) / STEP_RUNS_MAX)
        if copies:
            yield from self._send_copies(copies, size_bytes)

    def _copy_entry_spans(
        self, index: int, wanted: list[hollow.Span]
    ) -> Generator[None, Any, Iterable[tuple[hollow.Span, Parts]]]:
        """A sealed queue cannot wait for the end of a lost message, because no consumer can skip it there."""
        try:
            entry = yield from self._read(index)
        except MessagesLost:
            if not self._job.machine.is_sealed(self._uid):
                raise
            return hollow.lost_span_placeholders(wanted)
        if entry is None or (queue := self._job.machine.stored_queues().get(self._uid)) is None:
            return ()
        return hollow.copy_commands(
            entry.data, wanted, entry.ts, generation=queue.generation, index=entry.index
        )

    def _read(self, index: int) -> Generator[None, Any, Entry | None]:
        """None: its messages have died since the snapshot."""
        is_awaited = self._job.machine.is_sealed(self._uid)
        read = self._job.scan if self.is_first_round and not is_awaited else self._job.read
        try:
            return (yield from read(index)) if index in self._job.machine.live() else None
        except KeyError as error:
            if isinstance(error, LostEntry) and index in self._job.machine.live():
                raise MessagesLost from error
            return None

    def _send_copies(self, copies: list[tuple[Place, Parts]], size_bytes: int) -> Script:
        as_of = self._source.begun
        source = (as_of, incarnation_at(self._source.incarnations.known, as_of))
        yield from self._send(size_bytes, partial(copy_commands.copy_messages, source=source, copies=copies))
        self.copied_bytes += size_bytes

    def _send_rows(self, changed: list[Row]) -> Script:
        start = size_bytes = 0
        for stop, (key, value) in enumerate(changed, 1):
            size_bytes += len(key) + (
                len(value) + BLOCK_COST_BYTES * rows.is_costly_to_import(key) if value else 0
            )
            if size_bytes >= COMMAND_BYTES_MAX:
                yield from self._send_row_batch(changed[start:stop], size_bytes)
                start, size_bytes = stop, 0
        yield from self._send_row_batch(changed[start:], size_bytes)

    def _send_row_batch(self, some: list[Row], size_bytes: int) -> Script:
        self._unanswered_bytes = (
            WINDOW_BYTES  # so a round ends with a reply, and the target's clients get their turns
        )
        yield from self._send(size_bytes, partial(copy_commands.copy_rows, rows=some))
        if self.is_first_round:
            self.state_bytes += sum([rows.memory_of(key, value) for key, value in some if value])

    def _send(self, size_bytes: int, command: Callable[[int, int, int], Parts]) -> Script:
        yield from self._pace(size_bytes)
        token, self._fencing_token = self._fencing_token, self._fencing_token + 1
        self.sent_bytes += size_bytes
        self._unanswered_bytes += size_bytes
        if self._unanswered_bytes < WINDOW_BYTES:
            self._job.requests.node.submit(self._plan.target, command(0, self._uid, token))
        elif (yield from self._job.ask(self._plan.target, command, self._uid, token)):
            self._unanswered_bytes = 0
        else:
            raise CopyLost


def _spans_of(block: bytes) -> Iterator[Span]:
    for position in range(columns.record_count(block)):
        index, offset, first, count = columns.record(block, position)
        yield index, offset, first, count
