"""Fetches the messages of a shard that this node has no replica of, and serves the fetches of other nodes.

A leader pushes the messages of a delivery with its effect, up to a limit for each frame. A gateway fetches the others
when a consumer is about to need them. So an effect never waits for a body, and a slow consumer costs a gateway no
more memory than it costs a replica.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from itertools import islice

from cluster.backoff import Backoff
from cluster.interfaces import ReadPending, RepairPending
from cluster.multiraft.host import Host
from cluster.replication.envelope import PeerProtocolError, RecordsReply, RecordsRequest
from node.broker.effects import PartlyLost, Slice
from node.limits import NEVER_MS
from node.relay import payload
from node.relay.frames import DECODE_ERRORS, PUSHED_BYTES_MAX, FrameCodec, read_excerpts
from node.relay.payload import Span

FETCH_SPANS_MAX = 1_024
WAITING_REQUESTS_MAX = 256
"""Requests that wait for this node's disk, or for the next tick. Their senders repeat any further ones."""
FETCH_RETRY_MS = 500
"""Doubles with each attempt that gets no answer: on a slow link, a repeated answer only delays the first."""

_RequestKey = tuple[int, int, Span]
"""Node, group and first span."""


class RelayEndpoint:
    """Both ends of a fetch. `on_records` is called when fetched messages have arrived.

    `budget_bytes` bounds the cache, and half of it the answers of one tick: each reader of a stream may ask for others.
    Large answers also wait for those that have not left this node yet.

    Attributes:
        unsent_bytes: of the answers that wait for the network. The shell sets it.
    """

    def __init__(
        self,
        host: Host,
        frames: FrameCodec,
        *,
        on_records: Callable[[], None],
        budget_bytes: Callable[[], int],
    ) -> None:
        self._messenger = host.messenger
        self._replicas = host.replicas
        self._clock = host.clock
        self._read = host.directory.entry_nowait
        self._on_records = on_records
        self._budget_bytes = budget_bytes
        self._answered_bytes = 0  # since the last tick
        self.unsent_bytes: Callable[[], int] = lambda: 0
        self._waiting_large_requests: dict[_RequestKey, RecordsRequest] = {}  # those that wait for their turn
        self._unsent_answers: set[_RequestKey] = set()  # their large answers may not have left yet
        self.frames, self.cache = frames, frames.cache
        self.fetch_count = 0  # for the metrics
        host.messenger.on(RecordsRequest, self._receive_request)
        host.messenger.on(RecordsReply, self._receive_reply)
        # By group and first span: the leader that was asked, and when to ask again.
        self._pending_fetches: dict[tuple[int, Span], tuple[int, Backoff]] = {}
        self._waiting_for_disk: dict[_RequestKey, RecordsRequest] = {}

    @property
    def is_busy(self) -> bool:
        """Whether `tick` is needed in each tick. If not, it only takes note of the budget."""
        return bool(
            self.cache.size_bytes
            or self._answered_bytes
            or self._unsent_answers
            or self._waiting_large_requests
            or self._pending_fetches
        )

    def tick(self) -> None:
        now_ms = self._clock.now_ms
        self.cache.budget_bytes = self._budget_bytes()
        self.cache.expire(now_ms)
        was_spent, self._answered_bytes = self._is_tick_budget_spent, 0
        if self._unsent_answers and not self.unsent_bytes():
            self._unsent_answers.clear()
        while self._waiting_large_requests and self._has_room_for_large:
            key = next(iter(self._waiting_large_requests))
            with suppress(PeerProtocolError):
                self._answer(key, self._waiting_large_requests.pop(key), is_its_turn=True)
        if was_spent:
            self.serve_waiting()
        if self._pending_fetches:
            self._pending_fetches = {
                key: each
                for key, each in self._pending_fetches.items()
                if now_ms < each[1].due_ms + each[1].delay_ms
            }

    def serve_waiting(self) -> None:
        """Answer the requests whose first entry has come from the disk."""
        waiting, self._waiting_for_disk = self._waiting_for_disk, {}
        for (node, _, _), request in waiting.items():
            with suppress(PeerProtocolError):  # its link ends when it repeats the request
                self._receive_request(node, request)

    @property
    def _is_tick_budget_spent(self) -> bool:
        return 2 * self._answered_bytes > self._budget_bytes()

    def _waits_for_disk(self, group: int, index: int) -> bool:
        """Why an entry gave no excerpt. If it can be read now, only a block of it had to wait for the disk."""
        try:
            self._read(group, index)
        except (RepairPending, KeyError) as error:
            return isinstance(error, ReadPending)
        return True

    @property
    def _has_room_for_large(self) -> bool:
        return 4 * (self._answered_bytes + self.unsent_bytes()) <= self._budget_bytes()

    def _receive_request(self, node: int, request: RecordsRequest) -> None:
        key = (node, request.group, Span._make(request.spans[0]))
        if key not in self._waiting_large_requests and key not in self._unsent_answers:
            self._answer(key, request, is_its_turn=False)

    def _answer(self, key: _RequestKey, request: RecordsRequest, *, is_its_turn: bool) -> None:
        group, spans = request.group, [Span._make(each) for each in request.spans]
        replica = self._replicas.groups.get(group)
        # Only a replica that has applied an entry can tell that it is gone.
        if replica is None or max([span.index for span in spans]) > replica.applied:
            return
        try:
            excerpts = (
                []
                if self._is_tick_budget_spent
                else list(read_excerpts(self._read, group, spans, self.frames.block_indexes))
            )
        except DECODE_ERRORS as error:
            raise PeerProtocolError(
                f"a request for records that group {group} never had: {error!r}"
            ) from error
        if self.frames.block_indexes is not None and spans[len(excerpts) :]:
            self.frames.block_indexes.prefetch(group, spans[len(excerpts) :])
        if self._is_tick_budget_spent or (not excerpts and self._waits_for_disk(group, spans[0].index)):
            if len(self._waiting_for_disk) < WAITING_REQUESTS_MAX:
                self._waiting_for_disk[key] = request
            return
        if excerpts and len(excerpts[-1][1]) > PUSHED_BYTES_MAX:
            if len(excerpts) > 1:
                excerpts.pop()  # those before it need not wait
            elif is_its_turn or (not self._waiting_large_requests and self._has_room_for_large):
                self._unsent_answers.add(key)
            else:
                if len(self._waiting_large_requests) < WAITING_REQUESTS_MAX:
                    self._waiting_large_requests[key] = request
                return
        reply = RecordsReply(group, () if excerpts else spans[0], payload.pack((), excerpts))
        self.frames.sent_bytes += len(reply.payload)
        self._answered_bytes += len(reply.payload)
        self._messenger.send(key[0], reply)

    def _receive_reply(self, node: int, reply: RecordsReply) -> None:
        try:
            excerpts = payload.unpack(reply.payload)[1]
        except DECODE_ERRORS as error:
            raise PeerProtocolError(f"malformed records of group {reply.group}: {error!r}") from error
        self._on_span_in_repair(node, reply.group, reply.repairing)
        if excerpts:
            self.frames.received_bytes += len(reply.payload)
            self._pending_fetches.pop((reply.group, excerpts[0][0]), None)
            self.cache.add(reply.group, reply.payload, excerpts, self._clock.now_ms)
            self._on_records()

    def _on_span_in_repair(self, node: int, group: int, numbers: Sequence[int]) -> None:
        """An answer names a span while its entry is repaired. A repair goes on only while it is asked for."""
        if (
            len(numbers) == len(Span._fields)
            and (key := (group, Span._make(numbers))) in self._pending_fetches
        ):
            due_ms = self._clock.now_ms + FETCH_RETRY_MS
            self._pending_fetches[key] = (
                node,
                Backoff(FETCH_RETRY_MS, NEVER_MS, delay_ms=FETCH_RETRY_MS // 2, due_ms=due_ms),
            )

    def locate(self, group: int, piece: Slice) -> tuple[bytes, int, int, bool]:
        """See `NodeInterface.relayed_records`."""
        found = self.cache.locate(group, piece[:4])  # type: ignore[arg-type]  # a plain tuple is faster
        if found is None:
            if count := self.cache.first_part(group, Span._make(piece[:4])):
                raise PartlyLost(piece, count)
            raise RepairPending
        return found

    def fetch(self, group: int, slices: Iterable[Slice]) -> None:
        """See `NodeInterface.fetch_records`."""
        leader, now_ms = self._replicas.handles[group].leader, self._clock.now_ms
        spans = (Span._make(piece[:4]) for piece in slices)
        first = next(spans)
        asked, backoff = self._pending_fetches.get((group, first), (0, None))
        if backoff is None or leader != asked:
            backoff = Backoff(FETCH_RETRY_MS, NEVER_MS)
        if not leader or not backoff.is_due(now_ms) or self.cache.has(group, first):
            return
        backoff.start(now_ms)
        self._pending_fetches[group, first] = (leader, backoff)
        lacking = [span for span in islice(spans, FETCH_SPANS_MAX - 1) if not self.cache.has(group, span)]
        self.fetch_count += 1
        self._messenger.send(leader, RecordsRequest(group, (first, *lacking)))
