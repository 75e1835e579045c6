"""The sending end: a connection to one peer. It connects, notices within milliseconds that it broke, and reconnects.

A connection is up while both of its lanes are. When it breaks, it probes the peer's address at once. An address that
refuses connections has no process behind it. So nobody has to wait for a timeout to learn that the peer's process has
ended.
"""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import NamedTuple

import grpc

from cluster.backoff import Backoff
from cluster.replication.envelope import Envelope
from cluster.transport.bulk_lane import BulkLane
from cluster.transport.channels import open_channel, target_of
from cluster.transport.codec import to_bytes
from cluster.transport.dialer import CONNECTION_ERRORS, Dialer, UnreachableError
from cluster.transport.handshake import Call, OnAddressHint, RefusedError, handshake
from cluster.transport.hello import BULK, CONTROL, LocalIdentity
from cluster.transport.probe import CONNECT_TIMEOUT_MS, ProbeResult
from cluster.transport.query import query
from cluster.transport.send_queue import SendQueue, bulk_bytes, split_by_lane
from cluster.wire import peer_pb2 as pb

_logger = logging.getLogger(__name__)

BACKOFF_MS_MIN = 50
BACKOFF_MS_MAX = 1_000
BUSY_HELLO_MS_MAX = 60_000
"""The hellos take dozens of passes of both event loops, and a starved node makes only a few in a second."""
REPROBE_DELAY_MS = 30
"""The kernel closes the sockets of a dying process one by one: its port may still be open when a stream breaks."""


@dataclass(slots=True, frozen=True)
class ConnectionEvents:
    """What a connection reports, always in the loop's thread.

    Args:
        up: (node, boot, version, holds_upgrade) both lanes are open to a process; see `LocalIdentity` for the last two.
        down: (node, refused) the connection broke, or the peer's address refuses connections. A refusal is reported at
        each
            try, even if the connection was never up.
        refused: (node, mark) the peer rejects this node. `mark` is the highest mark of this node's store that
            the peer remembers.
        later_boot: (boot) the peer knows a process of this node with a higher boot epoch, and so ignores this one.
    """

    up: Callable[[int, int, int, bool], None]
    down: Callable[[int, bool], None]
    refused: Callable[[int, int], None] = lambda _node, _mark: None
    later_boot: Callable[[int], None] = lambda _boot: None


class _Channels(NamedTuple):
    control: grpc.aio.Channel
    bulk: grpc.aio.Channel

    async def close(self) -> None:
        await self.bulk.close()
        await self.control.close()


class _Streams(NamedTuple):
    """Both lanes, open to one process of the peer."""

    channels: _Channels
    control: Call
    control_queue: SendQueue
    bulk: BulkLane
    answer: pb.HelloReply


class PeerConnection:
    """Sends envelopes to the peer `node`, which listens at `host` and `port`."""

    def __init__(
        self,
        identity: LocalIdentity,
        node: int,
        host: str,
        port: int,
        events: ConnectionEvents,
        *,
        on_hint: OnAddressHint = lambda _node, _address: None,
    ) -> None:
        self.node = node
        self.is_up = False
        self.refusal = ""  # text of the last `RefusedError`, as long as it holds
        self.dropped = 0  # envelopes dropped because a send queue was full
        self.dialer = Dialer(node, host, port, self._report_peer_dead)
        self._identity = identity
        self._on_hint = on_hint
        self._events = events
        self._streams: _Streams | None = None  # while the connection is up
        self._retry_now = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._last_warning = ""
        self._closing = False

    def start(self) -> None:
        self._task = asyncio.create_task(self._run(), name=f"link to node {self.node}")

    def cancel(self) -> None:
        """Begin to close the connection. No event follows."""
        if not self._closing and self._task is not None:
            self._task.cancel()
        self._closing = True

    async def close(self) -> None:
        self.cancel()
        if self._task is not None:
            with contextlib.suppress(asyncio.CancelledError):
                await self._task

    def retry_now(self) -> None:
        """Skip the backoff, unless the connection is up."""
        if not self.is_up:
            self._retry_now.set()
            self.dialer.probe_again()

    def send(self, envelope: Envelope) -> bool:
        """Send without waiting. False: the connection is down or full, and at least a part of the envelope is lost."""
        streams = self._streams
        if streams is None:
            return False
        bulk, size = streams.bulk, bulk_bytes(envelope)
        if bulk.try_write_unsplit(envelope, size):
            return True
        split = split_by_lane(envelope)
        is_sent = True
        if split.bulk is not None and not bulk.put(split.bulk, size):
            is_sent = self._count_dropped(bulk.queue)
        if split.control is not None and not streams.control_queue.put(split.control, split.control_bytes):
            is_sent = self._count_dropped(streams.control_queue)
        return is_sent

    def answer_bytes(self) -> int:
        return self._streams.bulk.answer_bytes() if self._streams is not None else 0

    async def query(self, request: bytes) -> list[bytes] | None:
        """Returns the parts of the peer's response; None if it times out."""
        return await query(self._streams.channels.control, request) if self._streams is not None else None

    def _count_dropped(self, lane: SendQueue) -> bool:
        if self.dropped == 0:
            _logger.warning(
                "node %d does not keep up: %d bytes wait for it, envelopes are dropped", self.node, lane.bytes
            )
        self.dropped += 1
        return False

    async def _run(self) -> None:
        backoff, loop = Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX), asyncio.get_running_loop()
        while not self._closing:
            self._retry_now.clear()
            began_s = loop.time()
            if (streams := await self._dial()) is not None:
                up_s = loop.time()
                await self._serve(streams)
                began_s = loop.time()
                if began_s - up_s > BACKOFF_MS_MAX / 1000:
                    # Only after one that lasted: the peer may end each connection at once, over what this node sends.
                    backoff.reset()
                if await self._is_peer_process_dead():
                    self._report_peer_dead()
            # The time of a try counts as backoff: one that met only silence has waited long enough.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(began_s + backoff.grow() / 1000):
                    await self._retry_now.wait()

    async def _dial(self) -> _Streams | None:
        """Try once to open both lanes, and report why that fails."""
        try:
            return await self.dialer.dial(self._connect, CONNECT_TIMEOUT_MS)
        except UnreachableError:
            self.refusal = ""
        except RefusedError as error:
            if self._closing:  # by the roster in this very reply
                raise asyncio.CancelledError from error
            self.refusal = str(error)
            self._warn(f"node {self.node} at {target_of(self.dialer.host, self.dialer.port)} {error}")
            self._events.refused(self.node, error.mark)
        except Exception:
            # Task root: this task must not end, or the node would stay cut off from the peer.
            _logger.exception("link to node %d", self.node)
        return None

    async def _connect(self, address: str) -> _Streams:
        identity, dialer = self._identity, self.dialer
        channels = _Channels(
            open_channel(identity, address, dialer.port, CONTROL, name=dialer.host),
            open_channel(identity, address, dialer.port, BULK, name=dialer.host),
        )
        try:
            async with _hello_timeout(channels.control):
                control, answer = await handshake(
                    identity, self.node, channels.control, CONTROL, self._on_hint
                )
                bulk, bulk_answer = await handshake(identity, self.node, channels.bulk, BULK, self._on_hint)
            if answer.boot != bulk_answer.boot:
                raise ConnectionResetError("the peer has restarted between the two hellos")
        except BaseException:
            await channels.close()
            raise
        lane = BulkLane(bulk)
        return _Streams(channels, control, SendQueue(), lane, answer)

    async def _is_peer_process_dead(self) -> bool:
        """Whether the process to which the connection was up has ended. It does not wait for a name server."""
        probe = await self.dialer.probe_last_address()
        if probe is ProbeResult.OPEN:
            await asyncio.sleep(REPROBE_DELAY_MS / 1000)
            probe = await self.dialer.probe_last_address()
        return probe is ProbeResult.REFUSED

    def _report_peer_dead(self) -> None:
        if not self._closing and not self.is_up:
            self._events.down(self.node, True)

    def _warn(self, text: str) -> None:
        """Warn, but not again if the next try fails in the same way."""
        if text != self._last_warning:
            self._last_warning = text
            _logger.warning("%s", text)

    async def _serve(self, streams: _Streams) -> None:
        """Report the connection as up, send until it breaks, and report it as down."""
        try:
            self.is_up, self._streams = True, streams
            self._retry_now.clear()  # the retry was meant for this connection
            self._last_warning = self.refusal = ""
            answer = streams.answer
            self._events.up(self.node, answer.boot, answer.version, answer.holds_upgrade)
            if streams.answer.remembered_boot > self._identity.boot:
                self._events.later_boot(streams.answer.remembered_boot)
            await self._send_until_broken(streams)
        except CONNECTION_ERRORS as error:
            _logger.debug("link to node %d: %r", self.node, error)
        except Exception:
            # Task root: one bad envelope must not end this task, or the node would stay cut off from the peer.
            _logger.exception("link to node %d", self.node)
        finally:
            self.is_up, self._streams = False, None
            self.dropped = 0
            if not self._closing:
                self._events.down(self.node, False)
            await streams.channels.close()

    async def _send_until_broken(self, streams: _Streams) -> None:
        """The control lane shows at once that the peer has gone. An end of the bulk lane shows at its next write."""
        tasks = [
            asyncio.create_task(_write(streams.control, streams.control_queue)),
            asyncio.create_task(_await_stream_end(streams.control)),
            asyncio.create_task(streams.bulk.run()),
        ]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)


@contextlib.asynccontextmanager
async def _hello_timeout(control: grpc.aio.Channel) -> AsyncIterator[None]:
    """`CONNECT_TIMEOUT_MS`, and again while a thread of gRPC answers the pings: then the peer is only busy."""
    timer: asyncio.TimerHandle
    loop = asyncio.get_running_loop()

    def check() -> None:
        nonlocal timer
        if control.get_state() is grpc.ChannelConnectivity.READY:
            timer = loop.call_later(CONNECT_TIMEOUT_MS / 1000, check)
        elif not timeout.expired():
            timeout.reschedule(loop.time())

    async with asyncio.timeout(BUSY_HELLO_MS_MAX / 1000) as timeout:
        timer = loop.call_later(CONNECT_TIMEOUT_MS / 1000, check)
        try:
            yield
        finally:
            timer.cancel()


async def _write(call: Call, lane: SendQueue) -> None:
    while True:
        await lane.filled.wait()
        await call.write(to_bytes(lane.take()))


async def _await_stream_end(call: Call) -> None:
    """Return or raise when the stream has ended. After the reply to the hello, nothing else ever comes on it."""
    await call.read()
