"""The pin sets of a backup on other nodes.

A pin set has one numbered request in flight, which is repeated until it is answered. The holder keeps its last reply,
so it takes each step once, and neither node has more than one of its records in memory. Each end gives up when the
other one falls silent.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from cluster.backoff import Backoff
from cluster.backup.export import Pause
from cluster.backup.pin_set import Answer, PinSet, PinSetContext, PinSetStep
from cluster.backup.stream import Aborted, BackupFailed, decode, encode
from cluster.cluster_time import Clock
from cluster.membership.peer import Peer
from cluster.replication.envelope import BackupReply, BackupRequest, PeerProtocolError

RESEND_MS = 100
"""Doubles with each repetition up to `RESEND_MS_MAX`, because the reply may be large and on its way."""
RESEND_MS_MAX = 32 * RESEND_MS
KEEPALIVE_MS = 1_000
SILENT_MS_MAX = 15 * KEEPALIVE_MS
assert 2 * RESEND_MS_MAX < SILENT_MS_MAX, "one lost request must not end a backup"
SLOT_SHIFT = 48
"""The bits of a pin set's number from here on are its slot: 0 for the node's backup, and one for each of its rounds."""
ROUNDS_MAX = 8
"""A node serves so many at once."""
_OPENING_STEPS = (PinSetStep.SAVE, PinSetStep.FOLLOW)


class RemotePinSet:
    """Implements `AnyPinSet` for the replicas of a peer.

    Args:
        number: greater than that of every earlier pin set of this process in its slot.
        where: what failures call the peer.
    """

    def __init__(
        self,
        number: int,
        gids: Sequence[int],
        peer: Peer,
        clock: Clock,
        *,
        where: str,
        send: Callable[[BackupRequest], None],
    ) -> None:
        self.gids = gids
        self.number = number
        self._peer, self._peer_boot = peer, peer.boot
        self._clock = clock
        self._node_description = where
        self._send = send
        self._request = BackupRequest(number, 0, PinSetStep.KEEP)
        self._is_waiting = self._is_released = False
        self._reply = b""
        self._failure = ""
        self._heard_ms = self._keepalive_sent_ms = clock.now_ms
        self._resend_backoff = Backoff(RESEND_MS, RESEND_MS_MAX)

    def ask(self, step: PinSetStep, indexes: Sequence[int] = (), time_ms: int = 0) -> None:
        gids = tuple(self.gids) if step in _OPENING_STEPS else ()
        self._request = BackupRequest(self.number, self._request.seq + 1, step, gids, tuple(indexes), time_ms)
        self._is_waiting = True
        self._resend_backoff.reset()
        self._resend_backoff.start(self._clock.now_ms)
        self._send(self._request)

    def poll(self) -> Answer | Pause:
        self.check()
        if not self._reply:
            return Pause.WAIT
        frame, self._reply = self._reply, b""
        return decode(frame)

    def unanswered(self) -> Sequence[int]:
        return self.gids if self._is_waiting else ()

    def check(self) -> None:
        if self._failure:
            raise BackupFailed(self._failure)
        has_ended = self._peer.ended or self._peer.boot != self._peer_boot
        if has_ended or self._clock.now_ms - self._heard_ms > SILENT_MS_MAX:
            what = "has stopped" if has_ended else "does not answer"
            raise BackupFailed(
                f"{self._node_description} {what}, and the backup was reading shards from it: try again"
            )

    def release(self) -> None:
        if not self._is_released:
            self._is_released = True
            self._send(BackupRequest(self.number, 0, PinSetStep.RELEASE))

    def tick(self) -> None:
        now_ms = self._clock.now_ms
        if self._is_released:
            return
        if self._is_waiting and self._resend_backoff.is_due(now_ms):
            self._resend_backoff.start(now_ms)
            self._send(self._request)
        if now_ms - self._keepalive_sent_ms >= KEEPALIVE_MS:
            self._keepalive_sent_ms = now_ms
            self._send(BackupRequest(self.number, 0, PinSetStep.KEEP))

    def receive(self, reply: BackupReply) -> None:
        self._heard_ms = self._clock.now_ms
        if self._is_waiting and reply.seq == self._request.seq:
            self._is_waiting, self._reply = False, reply.payload
        elif not reply.seq and reply.payload:
            try:
                decode(reply.payload)
            except BackupFailed as error:
                self._failure = str(error)


@dataclass(slots=True)
class _ServedPinSet:
    """A pin set for the process `boot` of a peer. `reply` answers the step `seq`; it is empty until that is done."""

    number: int
    boot: int
    pin_set: PinSet
    heard_ms: int
    seq: int = 0
    reply: bytes = b""
    failure: str = ""


class PinSetServer:
    """The pin sets of this node for the backups of its peers. `served` has at most one for each slot of a peer."""

    def __init__(
        self,
        replicas: PinSetContext,
        peers: Mapping[int, Peer],
        *,
        where: Callable[[], str],
        send: Callable[[int, BackupReply], None],
    ) -> None:
        self.served: dict[tuple[int, int], _ServedPinSet] = {}
        self._replicas = replicas
        self._peers = peers
        self._node_description = where
        self._send = send

    @property
    def is_working(self) -> bool:
        return any(not (served.reply or served.failure) for served in self.served.values())

    def receive(self, node: int, request: BackupRequest) -> None:
        """Raises PeerProtocolError."""
        if request.step not in list(PinSetStep):
            raise PeerProtocolError(f"a backup has no step {request.step}")
        if (slot := request.pin_set >> SLOT_SHIFT) > ROUNDS_MAX:
            raise PeerProtocolError(f"a node has no slot {slot} for rounds")
        served = self._find_or_open(node, slot, request)
        if served is None:
            if request.step != PinSetStep.RELEASE:
                gone = Aborted(f"{self._node_description()} does not hold the cut any more: try again")
                self._send(node, BackupReply(request.pin_set, 0, encode(gone)))
            return
        served.heard_ms = self._replicas.clock.now_ms
        if request.step == PinSetStep.RELEASE:
            self.served.pop((node, slot)).pin_set.release()
        elif served.failure:
            self._fail(node, served, served.failure)
        elif request.step == PinSetStep.KEEP:
            self._send(node, BackupReply(served.number, 0, b""))
        elif request.seq > served.seq:
            self._begin_step(node, served, request)
        elif request.seq == served.seq and served.reply:
            self._send(node, BackupReply(served.number, served.seq, served.reply))

    def _find_or_open(self, node: int, slot: int, request: BackupRequest) -> _ServedPinSet | None:
        self._expire()
        served = self.served.get((node, slot))
        if request.step in _OPENING_STEPS and (served is None or served.number < request.pin_set):
            if served is not None:
                served.pin_set.release()
            pin_set = PinSet(self._replicas, request.groups, self._node_description())
            served = self.served[node, slot] = _ServedPinSet(
                request.pin_set, self._peers[node].boot, pin_set, 0
            )
        return served if served is not None and served.number == request.pin_set else None

    def _begin_step(self, node: int, served: _ServedPinSet, request: BackupRequest) -> None:
        if request.step in (PinSetStep.PROBE, PinSetStep.COUNT) and len(request.indexes) != len(
            served.pin_set.gids
        ):
            raise PeerProtocolError("a step of a backup without an index for each group")
        served.seq, served.reply = request.seq, b""
        try:
            served.pin_set.ask(PinSetStep(request.step), request.indexes, request.time_ms)
        except BackupFailed as error:
            self._fail(node, served, str(error))

    def tick(self) -> None:
        self._expire()
        for node, served in self._unfailed_pin_sets():
            try:
                served.pin_set.check()
            except BackupFailed as error:
                self._fail(node, served, str(error))

    def collect(self) -> bool:
        """Do a little of each step. Returns whether another turn should follow at once."""
        self._expire()
        goes_on = False
        for node, served in self._unfailed_pin_sets():
            try:
                answer = Pause.WAIT if served.reply else served.pin_set.poll()
            except BackupFailed as error:
                self._fail(node, served, str(error))
                continue
            if isinstance(answer, Pause):
                goes_on |= answer is Pause.YIELD
            else:
                served.reply = encode(answer)
                self._send(node, BackupReply(served.number, served.seq, served.reply))
        return goes_on

    def _unfailed_pin_sets(self) -> Iterator[tuple[int, _ServedPinSet]]:
        return ((node, served) for (node, _), served in self.served.items() if not served.failure)

    def _fail(self, node: int, served: _ServedPinSet, failure: str) -> None:
        served.pin_set.release()
        served.failure, served.reply = failure, b""
        self._send(node, BackupReply(served.number, 0, encode(Aborted(failure))))

    def _expire(self) -> None:
        for (node, slot), served in list(self.served.items()):
            peer = self._peers.get(node)
            is_silent = self._replicas.clock.now_ms - served.heard_ms > SILENT_MS_MAX
            if peer is None or peer.ended or peer.boot != served.boot or is_silent:
                self.served.pop((node, slot)).pin_set.release()
