"""A gateway: how a node uses a shard of which it has no replica.

It submits on its command pipeline like a replica. The leader relays the effects for this node (relay.py), and the
gateway keeps a cursor: the log index up to which it has them. Indexes are equal on all replicas, so any leader resumes
there.

Invariant: within an epoch, the sessions get a gapless, unrepeated prefix of their effects. If the leader cannot resume
at the cursor, the epoch ends.
"""

from collections.abc import Callable
from typing import Any

from cluster.replication.envelope import (
    Batch,
    Expect,
    PeerProtocolError,
    RelayFrame,
    RelayRequest,
    RelayStatus,
)
from cluster.replication.latencies import CommandStopwatch
from cluster.replication.origin import REQUEST_AGAIN_MS, CommandPipeline
from cluster.replication.turn import GroupOutput
from cluster.types import Configuration

ASSUME_ROLLBACK_AFTER_MS = 10_000
"""If only statuses of an older log come for so long, they are not of a deposed leader: the voters have older stores."""

Unpack = Callable[[int, bytes, int, int], list[Any]]
"""`EffectCodec.unpack`."""


class Gateway:
    """Implements `AnyGroup`. What it knows of the shard is from the leader's last `RelayStatus`.

    Args:
        touched: the host's gateways that have work in the next turn.

    Attributes:
        leader: 0 if no leader has reported lately.
        last_ts: the time of the shard's log.
    """

    leads = False
    installing = False

    def __init__(
        self,
        pipeline: CommandPipeline,
        configuration: Configuration,
        touched: dict[int, Gateway],
        cursor: int = 0,
    ) -> None:
        self.id = pipeline.group
        self.pipeline = pipeline
        self.cursor = cursor
        self.configuration = configuration
        self.leader = self.term = self.applied = self.version = self.revision = self.last_ts = 0
        self.answers = CommandStopwatch(pipeline)
        self.barriers: list[tuple[int, int]] = []  # request id, and the commands that must be applied first
        self._gateways_with_work = touched
        self._heard_ms = 0
        self._stale_status_span_ms = (0, 0)  # when the first and the last of a row of older statuses came
        self._last_relay_request = (0, 0)  # cursor and time of the last request
        self._cursor_when_behind = -1  # the cursor when the last status showed frames that had not arrived

    def touch(self) -> None:
        self._gateways_with_work[self.id] = self

    def submit(self, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:
        self.pipeline.submit(parts, is_deferred=is_deferred)
        if self.pipeline.can_form_batch:
            self.touch()

    def barrier(self, request_id: int) -> None:
        """An empty command becomes an entry behind all that is committed now. The barrier passes with it."""
        self.submit(())
        self.barriers.append((request_id, self.pipeline.submitted))

    def tick(self, now_ms: int, silent_ms_max: int) -> None:
        if now_ms - self._heard_ms > silent_ms_max:
            self.leader = 0
        if self.pipeline.has_unbatched:
            self.pipeline.tick()
            self.touch()

    def collect(self, turn: int, now_ms: int, output: GroupOutput) -> None:
        pipeline = self.pipeline
        for batch in pipeline.form(turn):
            if pipeline.leader:
                output.batches.append(
                    (pipeline.leader, Batch(self.id, batch.data, is_background=batch.is_background))
                )
        self.answers.observe(now_ms)

    def resend(self, seq: int, now_ms: int, output: GroupOutput) -> None:
        pipeline = self.pipeline
        pipeline.resent_at_ms = now_ms
        output.batches += [
            (pipeline.leader, Batch(self.id, batch.data)) for batch in pipeline.batches_from(seq)
        ]

    def receive_expect(self, leader: int, expect: Expect, now_ms: int, output: GroupOutput) -> None:
        if expect.term >= self.term and (seq := self.pipeline.take_expect(leader, expect, now_ms)):
            self.resend(seq, now_ms, output)

    def receive_status(self, leader: int, status: RelayStatus, now_ms: int, output: GroupOutput) -> None:
        meta = status.meta
        if meta.term < self.term or meta.index < self.applied:
            if not self._is_rolled_back(now_ms):
                return
            self.forget(now_ms, output)
        self._stale_status_span_ms = (0, 0)
        is_new = (leader, meta.term) != (self.leader, self.term)
        self.leader, self.revision, self._heard_ms = leader, status.revision, now_ms
        self.applied, self.term, self.last_ts, self.configuration, self.version = meta
        if self.pipeline.note_version(self.version):
            self.touch()
        is_stuck = self._cursor_when_behind == self.cursor < status.sent
        self._cursor_when_behind = self.cursor if self.cursor < status.sent else -1
        if is_new or is_stuck or status.epoch != self.pipeline.epoch:
            self._request(now_ms, output)
        if is_new:
            self.pipeline.leader = leader
            self.resend(1, now_ms, output)

    def _is_rolled_back(self, now_ms: int) -> bool:
        first_ms, last_ms = self._stale_status_span_ms
        self._stale_status_span_ms = (
            first_ms if last_ms and now_ms - last_ms < ASSUME_ROLLBACK_AFTER_MS // 2 else now_ms,
            now_ms,
        )
        return now_ms - self._stale_status_span_ms[0] >= ASSUME_ROLLBACK_AFTER_MS

    def forget(self, now_ms: int, output: GroupOutput) -> None:
        """The shard may have taken back entries, and terms, that this gateway has seen."""
        self.leader = self.term = self.applied = 0
        self.reset(now_ms, output)

    def receive_frame(self, frame: RelayFrame, unpack: Unpack, now_ms: int, output: GroupOutput) -> None:
        """A deposed leader's frame is as good as any: it has only effects of committed entries."""
        pipeline = self.pipeline
        if frame.epoch != pipeline.epoch:
            return
        if frame.is_over and frame.after >= self.cursor:
            self.reset(now_ms, output)
        elif frame.is_over or frame.after > self.cursor:
            if (
                self._last_relay_request[0] != self.cursor
                or now_ms - self._last_relay_request[1] >= REQUEST_AGAIN_MS
            ):
                self._request(now_ms, output)
        elif frame.upto > self.cursor:
            if frame.seq >= pipeline.next_seq:
                raise PeerProtocolError(f"group {self.id} had no batch {frame.seq}")
            if frame.payload:
                output.effects += unpack(self.id, frame.payload, self.cursor, now_ms)
            self.cursor = frame.upto
            pipeline.accept_applied(frame.seq)
            self.answers.observe(now_ms)
            while self.barriers and self.barriers[0][1] <= pipeline.applied:
                output.passed.append(self.barriers.pop(0)[0])
            if pipeline.can_form_batch:
                self.touch()

    def reset(self, now_ms: int, output: GroupOutput) -> None:
        """End this node's epoch, and with it all that its sessions have in the shard."""
        self.pipeline.restart()
        self.cursor = 0
        self.barriers.clear()
        self.submit(())
        self._request(now_ms, output)
        output.reset = True

    def _request(self, now_ms: int, output: GroupOutput) -> None:
        if self.leader:
            self._last_relay_request, self._cursor_when_behind = (self.cursor, now_ms), -1
            output.requests.append((self.leader, RelayRequest(self.id, self.pipeline.epoch, self.cursor)))
